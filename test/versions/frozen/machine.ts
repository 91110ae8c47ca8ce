/**
 * A stand-in for the machine on which a fixture was frozen. Stored data names paths, ports and a host, so the machine
 * has its own /var/tmp, loopback, host name, processes and boot. It has no other network. It needs root.
 */
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { chmodSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { type CliResult, jsonLines } from '../../support/cli.ts';
import { removeDir, tempDir } from '../../support/temp.ts';

/** The machine's paths. */
export const inside = {
  top: '/var/tmp',
  /** The build whose commands run. */
  build: '/var/tmp/build',
  cluster: '/var/tmp/cluster',
  repository: '/var/tmp/repository',
  restoreFile: '/var/tmp/shop.restore',
};

export interface RunOptions {
  /** The expected exit code. Default 0. */
  code?: number;
  stdin?: string;
  env?: Record<string, string>;
}

/** For the commands that work on a node's own files. */
export const asVoter: RunOptions = { env: { CLAUDECLUSTER_CONFIG: `${inside.cluster}/n1/config.yaml` } };

export interface Machine extends AsyncDisposable {
  /** Where a path of the machine is for this process. */
  outside(path: string): string;
  /** Returns the output. Throws an Error with the output if the exit code is another one. */
  run(argv: string[], options?: RunOptions): Promise<string>;
  /** Runs claudecluster against `inside.cluster`. The words of `line` are split at spaces. Throws like `run`. */
  cli(line: string, options?: RunOptions & { more?: string[] }): Promise<Pick<CliResult, 'stdout' | 'json'>>;
}

/** The shell is the first process of the machine, so all others end with it, at the latest when this process exits. */
const boot = `
  read -r pid rest < /proc/self/stat
  mount -t proc proc /proc
  mount --bind "$2" "$1/bin/node"
  mount --bind "$1/boot-id" /proc/sys/kernel/random/boot_id
  mount --rbind "$1" ${inside.top}
  hostname frozen
  ip link set lo up
  echo $pid
  cat`;

/** Disposal ends its processes and deletes its files. `node` is its Node.js. */
export async function startMachine(node = process.execPath): Promise<Machine> {
  const dir = tempDir('frozen');
  chmodSync(dir, 0o1777);
  for (const name of ['bin', 'home']) mkdirSync(join(dir, name));
  writeFileSync(join(dir, 'bin/node'), '');
  writeFileSync(join(dir, 'boot-id'), `${randomUUID()}\n`);
  const namespaces = ['--mount', '--net', '--uts', '--ipc', '--pid'];
  const argv = [...namespaces, '--fork', '--kill-child', 'sh', '-ec', boot, 'sh', dir, node];
  const holder = spawn('unshare', argv, { stdio: ['pipe', 'pipe', 'inherit'] });
  const ended = once(holder, 'close');
  const [pid] = await Promise.race([once(holder.stdout, 'data'), ended]);
  if (holder.exitCode !== null) throw new Error('cannot create the namespaces for a fixture: run this as root');

  const run: Machine['run'] = async (words, { code = 0, stdin = '', env } = {}) => {
    const child = spawn('nsenter', [`--target=${Number(pid)}`, ...namespaces, ...words], {
      env: {
        PATH: `${inside.top}/bin:/usr/sbin:/usr/bin:/sbin:/bin`,
        HOME: `${inside.top}/home`,
        NODE_COMPILE_CACHE: `${inside.top}/home/compiled`,
        CLAUDECLUSTER_CONFIG: `${inside.cluster}/config.yaml`,
        ...env,
      },
    });
    child.stdin.on('error', () => undefined).end(stdin);
    const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
    if (child.exitCode === code) return stdout;
    throw new Error(`${words.join(' ')}: exit code ${child.exitCode}\n${stdout.slice(-4000)}${stderr}`);
  };

  return {
    outside: (path) => join(dir, path.slice(inside.top.length)),
    run,
    async cli(line, { more = [], ...options } = {}) {
      const stdout = await run(['node', `${inside.build}/index.js`, ...line.split(' '), ...more], options);
      return { stdout, json: jsonLines(stdout) };
    },
    async [Symbol.asyncDispose]() {
      holder.stdin.end();
      await ended;
      removeDir(dir);
    },
  };
}
