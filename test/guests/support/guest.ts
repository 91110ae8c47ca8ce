/** A server with its own kernel, which ssh reaches as `server`. */
import { type ChildProcess, execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { freePorts } from '../../support/ports.ts';
import { waitFor } from '../../support/wait.ts';
import { guestImage, type System } from './image.ts';
import { type Architecture, attachVolume, startQemu } from './qemu.ts';

const run = promisify(execFile);

export interface Guest {
  arch: Architecture;
  /** A directory with an `ssh` that reads the test's configuration instead of the user's. */
  bin: string;
  /** The port on loopback that leads to its port 443. */
  httpsPort: number;
  /** Runs a script as root, and returns its trimmed output. Throws at the first command that fails. */
  sh(script: string): Promise<string>;
  /** Until the next boot, this port on the guest's loopback address leads to the same port on this machine's. */
  forward(port: number): Promise<void>;
  /** With `volume`, it has a second disk of 2 GiB, which is blank at first. */
  boot(volume?: 'attached' | 'detached'): Promise<void>;
  /** The file that is its second disk. */
  volume: string;
  /** After a boot with 'detached'. */
  attachVolume(): Promise<void>;
  /** Resolves when it has shut down by itself. Even after a reboot, only `boot` starts it again. */
  whenDown(): Promise<void>;
  /** The guest loses all writes that are still in its page cache. */
  cutPower(): Promise<void>;
}

/** Returns a guest that is switched off, with its files in `dir`. */
export async function createGuest(
  arch: Architecture,
  dir: string,
  memoryMib?: number,
  system?: System,
): Promise<Guest> {
  const image = await guestImage(arch, system);
  const at = (name: string): string => join(dir, name);
  await run('cp', ['--sparse=always', join(image, 'disk'), at('disk')]);
  const [sshPort = 0, httpsPort = 0] = await freePorts(2);
  writeFileSync(
    at('ssh_config'),
    `HostName 127.0.0.1
    Port ${sshPort}
    IdentityFile ${join(image, 'key')}
    IdentityAgent none
    UserKnownHostsFile ${at('known_hosts')}
    StrictHostKeyChecking accept-new\n`,
  );
  mkdirSync(at('bin'));
  writeFileSync(at('bin/ssh'), `#!/bin/sh\nexec /usr/bin/ssh -F ${at('ssh_config')} "$@"\n`, { mode: 0o755 });
  // The test's own commands share a connection, because a login takes seconds. The client's commands do not.
  const shared = ['ControlMaster=auto', `ControlPath=${at('control')}`, 'ControlPersist=yes', 'ConnectTimeout=30'];
  const sh = async (script: string): Promise<string> => {
    const args = [...shared.map((option) => `-o${option}`), '-n', 'root@server', `set -e\n${script}`];
    return (await run(at('bin/ssh'), args, { timeout: 300_000, maxBuffer: 1 << 26 })).stdout.trim();
  };
  let qemu: ChildProcess | undefined;
  return {
    arch,
    bin: at('bin'),
    httpsPort,
    sh,
    async forward(port) {
      await run(at('bin/ssh'), ['-S', at('control'), '-O', 'forward', '-R', `${port}:127.0.0.1:${port}`, 'server']);
    },
    volume: at('volume'),
    attachVolume: () => attachVolume(at('volume')),
    async boot(second) {
      const volume = second && { file: at('volume'), isAttached: second === 'attached' };
      if (volume) await run('truncate', ['--size=2G', volume.file]);
      const ports = { 22: sshPort, 443: httpsPort };
      qemu = startQemu({
        arch,
        kernel: join(image, 'kernel'),
        disk: at('disk'),
        log: at('console'),
        memoryMib,
        ports,
        volume,
      });
      const state = () => sh('systemctl is-system-running --wait || true');
      await waitFor('the boot', state, { timeoutMs: 300_000, everyMs: 1_000 }).catch((cause) => {
        throw new Error(`the guest did not boot:\n${readFileSync(at('console'), 'utf8').slice(-5_000)}`, { cause });
      });
    },
    async whenDown() {
      if (qemu?.exitCode === null) await once(qemu, 'exit');
    },
    async cutPower() {
      if (qemu?.kill('SIGKILL')) await once(qemu, 'exit');
    },
  };
}
