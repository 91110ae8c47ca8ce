/** A test host with its own systemd, network and file system, booted by systemd-nspawn. */
import { type ChildProcess, execFile, execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { patience } from '../../support/patience.ts';
import { waitFor } from '../../support/wait.ts';
import { groupsToSweep, parentGroups, setLimit, unifiedGroup } from './control-groups.ts';

export interface Ran {
  code: number;
  stdout: string;
  stderr: string;
}

export interface HostOptions {
  /** The fleet's id, which is part of every resource name. */
  fleet: string;
  name: string;
  /** The host's address as written in a URL. */
  address: string;
  /** The content of /etc/hosts. Default: no entries for other hosts. */
  names?: string | undefined;
  /** Directory of the fleet. */
  dir: string;
  tree: string;
  /** Seen in the host as /packages. */
  packages: string;
  /**
   * If set, claudecluster's state is on a separate disk of this size in MiB, which survives a power cut. With
   * `plainDisk`, all of /var is on it, as ext4 without blocks that only root may use.
   */
  diskMiB?: number | undefined;
  /** Puts /var/lib on this machine's disk, so that images get real overlays. Those of other hosts are copies. */
  plainDisk?: boolean | undefined;
  /** Lets its systemd apply PrivateNetwork=, as on a real server. By default, it ignores that setting. */
  privateNetworks?: boolean | undefined;
}

export interface Host {
  name: string;
  address: string;
  /** The cached Debian below its file system. */
  tree: string;
  /** The host's file system, seen from outside. */
  root: string;
  /** The directory of the cgroup (version 2) that has all its processes. */
  cgroup: string;
  /** The command of this machine that runs `argv` as root on the host. */
  command(argv: string[]): [string, ...string[]];
  /** Runs a command as root on the host. A non-zero exit code does not reject. */
  run(argv: string[], options?: { input?: string; timeoutMs?: number }): Promise<Ran>;
  /** Like `run`, but returns stdout and throws on a non-zero exit code. */
  ok(argv: string[], options?: { input?: string; timeoutMs?: number }): Promise<string>;
  /** Kills all processes of the host at once, as a power cut does. */
  cutPower(): Promise<void>;
  boot(): Promise<void>;
  /** Resolves when the host has shut down by itself. Even after a reboot, only `boot` starts it again. */
  whenDown(): Promise<void>;
  /** Reboots cleanly with systemctl. */
  reboot(): Promise<void>;
  /** Limits the host's total memory until its next boot; null removes the limit. */
  limitMemory(mebibytes: number | null): void;
  /** Limits the number of the host's processes and threads. */
  limitTasks(count: number): void;
  stop(): Promise<void>;
}

const path = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';
/** Commands on a host run without this capability, because it could set the real machine's clock. */
const withoutClock = ['setpriv', '--bounding-set=-sys_time', '--inh-caps=-sys_time'];

/** The hosts of this process that are running. */
export const bootedHosts = new Set<Host>();

export function createHost(options: HostOptions): Host {
  const { fleet, name, address, dir, tree, packages, names, diskMiB, plainDisk, privateNetworks } = options;
  const at = join(dir, name);
  const root = join(at, 'root');
  const machine = `${fleet}-${name}`;
  const cgroup = join(unifiedGroup, machine);
  let nspawn: ChildProcess | null = null;
  let init = 0;

  const mount = (): void => {
    for (const part of ['upper', 'work', 'root']) mkdirSync(join(at, part), { recursive: true });
    const layers = `lowerdir=${tree},upperdir=${join(at, 'upper')},workdir=${join(at, 'work')}`;
    execFileSync('mount', ['-t', 'overlay', '-o', layers, machine, root]);
    writeFileSync(join(root, 'etc/hostname'), `${name}\n`);
    // Hosts reach no archive. A test that needs a recommended package, such as HAProxy, has it in its tree.
    writeFileSync(join(root, 'etc/apt/apt.conf.d/no-recommends'), 'APT::Install-Recommends "false";\n');
    // On a server, udev sets this mode.
    writeFileSync(join(root, 'etc/tmpfiles.d/tun.conf'), 'z /dev/net/tun 0666\n');
    if (names !== undefined) writeFileSync(join(root, 'etc/hosts'), names);
    if (plainDisk && diskMiB !== undefined) {
      const image = join(at, 'var.img');
      execFileSync('mke2fs', ['-qt', 'ext4', '-m', '0', '-d', join(root, 'var'), image, `${diskMiB}M`]);
      execFileSync('mount', ['-o', 'loop', image, join(root, 'var')]);
      return;
    }
    if (plainDisk) {
      execFileSync('cp', ['-a', join(root, 'var/lib'), join(at, 'lib')]);
      execFileSync('mount', ['--bind', join(at, 'lib'), join(root, 'var/lib')]);
    }
    if (diskMiB === undefined) return;
    const disk = join(root, 'var/lib/claudecluster');
    mkdirSync(disk);
    execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${diskMiB}M,mode=0755`, machine, disk]);
  };

  const host: Host = {
    name,
    address,
    tree,
    root,
    cgroup,
    async boot() {
      if (!existsSync(join(root, 'etc'))) mount();
      const log = openSync(join(at, 'console.log'), 'a');
      const argv = [
        `--directory=${root}`,
        `--machine=${machine}`,
        `--network-namespace-path=/run/netns/${machine}`,
        `--bind-ro=${packages}:/packages`,
        '--register=no',
        '--keep-unit',
        ...(privateNetworks ? ['--capability=CAP_NET_ADMIN'] : []),
        '--boot',
      ];
      const groups = parentGroups.map((parent) => join(parent, machine));
      const script = `until [ "$1" = -- ]; do mkdir -p "$1"; echo $$ > "$1/cgroup.procs"; shift; done; shift; exec systemd-nspawn "$@"`;
      nspawn = spawn('sh', ['-c', script, 'sh', ...groups, '--', ...argv], {
        detached: true,
        stdio: ['ignore', log, log],
      });
      const { pid } = nspawn;
      // Its pid may soon belong to another process.
      nspawn.once('exit', () => {
        bootedHosts.delete(host);
        nspawn = null;
        init = 0;
      });
      await waitFor(
        `${name} to boot`,
        async () => {
          init = Number(readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').trim().split(' ')[0]);
          if (!(init > 1)) return false;
          const { stdout } = await host.run(['systemctl', 'is-system-running'], { timeoutMs: 5_000 });
          return ['running', 'degraded'].includes(stdout.trim());
        },
        { timeoutMs: 60_000, everyMs: 100 },
      );
      bootedHosts.add(host);
    },
    command(argv) {
      const namespaces = ['-t', String(init), '-m', '-u', '-i', '-n', '-p', '-C'];
      const env = ['env', '-i', `PATH=${path}`, 'HOME=/root', 'LANG=C.UTF-8', 'USER=root'];
      return ['nsenter', ...namespaces, ...withoutClock, ...env, ...argv];
    },
    run(argv, { input = '', timeoutMs = 120_000 } = {}) {
      const [file, ...args] = host.command(argv);
      return new Promise((resolve) => {
        const options = { timeout: timeoutMs * patience, killSignal: 'SIGKILL', maxBuffer: 1 << 26 } as const;
        const child = execFile(file, args, options, (error, stdout, stderr) => {
          const code = error === null ? 0 : typeof error.code === 'number' ? error.code : 255;
          resolve({ code, stdout, stderr });
        });
        child.stdin?.on('error', () => undefined);
        child.stdin?.end(input);
      });
    },
    async ok(argv, options) {
      const { code, stdout, stderr } = await host.run(argv, options);
      if (code === 0) return stdout;
      throw new Error(
        `${name}: ${argv.join(' ')}: exit code ${code}\n${stdout.slice(-2_000)}\n${stderr.slice(-2_000)}`,
      );
    },
    async cutPower() {
      bootedHosts.delete(host);
      const ending = nspawn;
      if (ending === null) return;
      const gone = new Promise((resolve) => ending.once('exit', resolve));
      // Kill the host's init, which would survive the death of systemd-nspawn.
      if (init > 1) process.kill(init, 'SIGKILL');
      await gone;
    },
    limitMemory: (mebibytes) => setLimit(machine, 'memory', mebibytes === null ? null : mebibytes * 2 ** 20),
    limitTasks: (count) => setLimit(machine, 'pids', count),
    async whenDown() {
      if (nspawn !== null) await once(nspawn, 'exit');
    },
    async reboot() {
      const ended = host.whenDown();
      await host.run(['systemctl', 'reboot']);
      await ended;
      await host.boot();
    },
    async stop() {
      await host.cutPower().catch(() => undefined);
      execFileSync('umount', ['--lazy', root], { stdio: 'ignore' });
      const groups = groupsToSweep.map((parent) => join(parent, machine));
      // A cgroup is removed through its directories, and only after its last process has exited.
      const removed = (): boolean => {
        spawnSync('find', [...groups, '-depth', '-type', 'd', '-delete'], { stdio: 'ignore' });
        return !groups.some((group) => existsSync(group));
      };
      await waitFor(`the cgroups of ${name} to be empty`, removed, { timeoutMs: 10_000, everyMs: 100 });
    },
  };
  return host;
}
