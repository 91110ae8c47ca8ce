/** A real sshd on loopback with its own keys, which only forwards and opens no session. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePorts } from './ports.ts';
import { processesUsing } from './processes.ts';
import { removeDir, tempDir } from './temp.ts';
import { waitFor } from './wait.ts';

export const passphrase = 'open sesame';

export interface Sshd {
  /** A PATH that has only git, and an ssh that reads the test's configuration instead of the user's. */
  path: string;
  /** The directory of its files. ssh also reads a file `extra_config` there. */
  dir: string;
  /** The number of connections so far. */
  connections(): number;
  /** The ssh processes that run now. */
  clients(): number[];
  stop(): Promise<void>;
}

/**
 * The destinations are `server`; `behind-jump`; `changed-key`; `unknown-key`; `denied`; `no-forwarding`; `locked`, whose
 * key has a passphrase; and `down`.
 * @param targets the only addresses that it forwards to
 */
export async function startSshd(targets: string[]): Promise<Sshd> {
  // As root, sshd needs the empty directory that its unit would create.
  if (process.getuid?.() === 0) mkdirSync('/run/sshd', { recursive: true, mode: 0o755 });
  const dir = tempDir('sshd');
  const at = (name: string): string => join(dir, name);
  const newKey = (name: string, secret = ''): string => {
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-a', '1', '-N', secret, '-f', at(name)]);
    return readFileSync(at(`${name}.pub`), 'utf8');
  };
  const [hostKey, otherKey] = [newKey('host'), newKey('other')];
  const [port = 0, closedPort] = await freePorts(2);
  writeFileSync(at('authorized'), `${newKey('user')}${newKey('locked', passphrase)}restrict ${newKey('restricted')}`);
  writeFileSync(at('known'), `known ${hostKey}changed ${otherKey}`);
  writeFileSync(
    at('sshd_config'),
    `ListenAddress 127.0.0.1:${port}
    HostKey ${at('host')}
    AuthorizedKeysFile ${at('authorized')}
    PermitOpen ${[...targets, `127.0.0.1:${port}`].join(' ')}
    AuthenticationMethods publickey
    AllowTcpForwarding local
    AllowStreamLocalForwarding no
    MaxSessions 0
    StrictModes no
    PidFile none
    LogLevel VERBOSE\n`,
  );
  writeFileSync(
    at('ssh_config'),
    `Include ${at('extra_config')}
    Host behind-jump\n ProxyJump server
    Host changed-key\n HostKeyAlias changed
    Host unknown-key\n HostKeyAlias unknown
    Host down\n Port ${closedPort}
    Host denied\n IdentityFile ${at('other')}
    Host no-forwarding\n IdentityFile ${at('restricted')}
    Host locked\n IdentityFile ${at('locked')}
    Host * !denied !no-forwarding !locked\n IdentityFile ${at('user')}
    Host *
      HostName 127.0.0.1
      Port ${port}
      HostKeyAlias known
      UserKnownHostsFile ${at('known')}
      GlobalKnownHostsFile /dev/null
      IdentityAgent none\n`,
  );
  mkdirSync(at('bin'));
  writeFileSync(at('bin/ssh'), `#!/bin/sh\nexec /usr/bin/ssh -F ${at('ssh_config')} "$@"\n`, { mode: 0o755 });
  symlinkSync('/usr/bin/git', at('bin/git'));
  const sshd = spawn('/usr/sbin/sshd', ['-D', '-e', '-f', at('sshd_config')]);
  const ended = once(sshd, 'exit');
  let log = '';
  sshd.stderr.on('data', (chunk) => {
    log += chunk;
  });
  const stop = async (): Promise<void> => {
    sshd.kill();
    await ended;
    removeDir(dir);
  };
  await waitFor('sshd to listen', () => log.includes('Server listening'), { timeoutMs: 30_000 }).catch(async () => {
    await stop();
    throw new Error(`sshd did not start: ${log}`);
  });
  return {
    path: at('bin'),
    dir,
    connections: () => log.match(/^Connection from /gm)?.length ?? 0,
    clients: () => processesUsing(at('ssh_config')).map(({ pid }) => pid),
    stop,
  };
}
