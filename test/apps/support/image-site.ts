/**
 * Servers, a laptop without a builder, and a workstation with buildah. The workstation is this machine: its client runs
 * in the servers' network, and its builds reach Debian's archive and the npm registry.
 */
import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect } from 'vitest';
import { findProgram } from '../../../scripts/lib/setup.js';
import type { Fleet } from '../../hosts/support/fleet.ts';
import type { Host } from '../../hosts/support/host.ts';
import { type Laptop, startWithLaptop } from '../../hosts/support/laptop.ts';
import { underTraffic } from '../../hosts/support/traffic.ts';
import { patience } from '../../support/patience.ts';
import { tempDir } from '../../support/temp.ts';
import { openTerminal } from '../../support/terminal.ts';
import { waitFor } from '../../support/wait.ts';
import { builderVariables } from './image-builder.ts';
import type { Project } from './project.ts';

export interface ImageSite {
  fleet: Fleet;
  laptop: Laptop;
  /** Runs a line of the shell on the laptop. Prints and returns what its user sees. */
  type(line: string, env?: Record<string, string>): Promise<string>;
  /** Runs `deploy` on the workstation, with the laptop's saved cluster. Prints and returns what its user sees. */
  deploy(project: Project, versionAndFlags: string, exitCode?: number): Promise<string>;
  /** Runs `deploy` on a terminal there, in a project without a manifest. Answers with `domain`, and otherwise with yes. */
  acceptOffer(project: Project, domain: string, exitCode?: number): Promise<string>;
  /** The beginning of a line for `type` that sends a request to this host over HTTPS. Default: the first host. */
  curl(host?: Host): string;
  /** Runs `work` while visitors request a text of one line, and expects no failure. Returns the different texts. */
  whileVisited(url: string, work: () => Promise<unknown>): Promise<string[]>;
}

const timeoutMs = 600_000;

function shown(line: string, output: string, code: unknown, expectedCode: number): string {
  console.log(`$ ${line}\n${output.slice(-6_000)}`);
  expect(code, output.slice(-2_000)).toBe(expectedCode);
  return output;
}

/** Returns the workstation's home. Its `bin` is the whole PATH, so the client asks no Docker of this machine. */
function createWorkstation(laptop: Laptop): string {
  const home = tempDir('workstation');
  const bin = join(home, 'bin');
  const ssh = join(laptop.home, '.ssh');
  const scripts = {
    buildah: `nsenter --target ${process.pid} --net --mount env -C "$PWD" buildah`,
    ssh: `ssh -F none -i ${ssh}/id_ed25519 -o UserKnownHostsFile=${ssh}/known_hosts`,
  };
  mkdirSync(bin);
  for (const [name, command] of Object.entries(scripts))
    writeFileSync(join(bin, name), `#!/bin/sh\nPATH=/usr/sbin:/usr/bin\nexec ${command} "$@"\n`, { mode: 0o755 });
  for (const name of ['sh', 'git', 'ip', 'mount']) symlinkSync(findProgram(name) ?? name, join(bin, name));
  return home;
}

/** Boots one bare server for each of these versions of Debian. */
export async function startImageSite(debians: string[]): Promise<ImageSite> {
  const { fleet, laptop } = await startWithLaptop(debians.length, { debians, plainDisk: true, privateNetworks: true });
  const first = fleet.hosts[0] as Host;
  const home = createWorkstation(laptop);
  const prepareClient = (): { client: string[]; env: Record<string, string> } => {
    cpSync(join(laptop.home, '.config'), join(home, '.config'), { recursive: true });
    return {
      client: [fleet.nodeInLan, join(laptop.home, '.local/bin/claudecluster')],
      env: { ...builderVariables(), HOME: home, PATH: join(home, 'bin'), TMPDIR: tmpdir() },
    };
  };
  return {
    fleet,
    laptop,
    async type(line, env = {}) {
      const { code, stdout } = await laptop.run(['sh', '-ec', `exec 2>&1; ${line}`], { env, timeoutMs });
      return shown(line, stdout, code, 0);
    },
    async deploy(project, versionAndFlags, exitCode = 0) {
      const { client, env } = prepareClient();
      const args = ['deploy', '--yes', '--version', ...versionAndFlags.split(' ')];
      const options = { cwd: project.dir, env, timeout: timeoutMs * patience, maxBuffer: 1 << 26 };
      const { code, output } = await new Promise<{ code: unknown; output: string }>((resolve) => {
        execFile('sh', ['-c', 'exec "$@" 2>&1', 'sh', ...client, ...args], options, (error, stdout) =>
          resolve({ code: error === null ? 0 : error.code, output: stdout }),
        );
      });
      return shown(`claudecluster ${args.join(' ')}`, output, code, exitCode);
    },
    async acceptOffer(project, domain, exitCode = 0) {
      const { client, env } = prepareClient();
      const variables = Object.entries(env).map(([name, value]) => `${name}=${value}`);
      const terminal = openTerminal(['env', '-i', ...variables, ...client, 'deploy'], { cwd: project.dir });
      let answered = '';
      const answerUntilExit = async (): Promise<boolean> => {
        const text = terminal.text();
        const question = text === answered ? null : /(?:\[y\/n\]|(for none)\):) $/i.exec(text);
        if (question !== null) {
          terminal.type(question[1] === undefined ? 'y\r' : `${domain}\r`);
          answered = text;
        }
        return Promise.race([terminal.exited.then(() => true), nextTurn(false)]);
      };
      await waitFor('the end of the deployment', answerUntilExit, { timeoutMs });
      return shown('claudecluster deploy', terminal.text(), await terminal.exited, exitCode);
    },
    curl: (host = first) => `curl -fsS -m 60 --cacert ~/ca.pem --resolve '*:443:${host.address}'`,
    async whileVisited(url, work) {
      const { hostname, pathname } = new URL(url);
      const tls = { domain: hostname, ca: readFileSync(join(laptop.home, 'ca.pem'), 'utf8') };
      const traffic = { address: first.address, ports: [443], slowMs: 0, files: [pathname], perSecond: 10, tls };
      const [tally] = await underTraffic(fleet, { ...traffic, atLeast: 10 }, work);
      console.log(`${tally?.failed} of ${tally?.sent} requests failed`);
      expect(tally?.failures).toEqual([]);
      return Object.keys(tally?.answers ?? {}).sort();
    },
  };
}
