/**
 * Collects the files of a support bundle, without keys, tokens or recovery keys. A part that fails contains its error
 * and does not affect the others, because the bundle is needed most when something is broken.
 */
import { execFile } from 'node:child_process';
import { existsSync, fstatSync, readSync } from 'node:fs';
import { statfs } from 'node:fs/promises';
import { arch, cpus, loadavg, release, totalmem, uptime } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { withoutSecrets as hideSecrets } from '../agent/audit/secrets.ts';
import { ownDescriptor } from '../base/open-file.ts';
import { nodePaths } from '../base/paths.ts';
import { type Context, configFile, type GlobalOptions, withSession } from '../client/context.ts';
import { ownVersion } from '../client/own-version.ts';
import { isInstalled, loadNodeConfig, type NodeConfig } from '../config/node.ts';
import { asClusterError } from '../errors.ts';
import { lookUpUser, openRegularFile } from '../root/as-owner.ts';
import { daemonUnit, daemonUser, guardUnit, helperUnit } from '../systemd/host-paths.ts';

/** Maximum size of each log. */
const logBytesMax = 512 * 1024;
/** Number of updates whose full record is included. */
const lastUpdates = 5;
/** Timeout for external programs, in ms. */
const programTimeoutMs = 20_000;

type Part = () => Promise<unknown>;

/** Never rejects. */
export async function collect(ctx: Context, options: GlobalOptions): Promise<Map<string, string>> {
  const files = new Map<string, string>();
  const add = async (name: string, part: Part): Promise<void> => {
    const seen = await part().catch((thrown: unknown) => ({ error: asClusterError(thrown) }));
    files.set(name, withoutSecrets(typeof seen === 'string' ? seen : `${JSON.stringify(seen, null, 2)}\n`));
  };
  await add('host.json', () => host(ctx));
  await add('status.json', () => withSession(ctx, options, ({ control }) => control.status()));
  await add('updates.json', () => updates(ctx, options));
  // Only the list: the details of a service and the records of its deployments quote the application's output.
  await add('services.json', () => withSession(ctx, options, ({ services }) => services.list()));
  let config: NodeConfig | null = null;
  await add('config.json', async () => {
    config = loadNodeConfig(configFile(ctx, options, 'node'));
    return configWithoutSecrets(config);
  });
  if (config !== null) for (const [name, part] of Object.entries(nodeParts(ctx, config))) await add(name, part);
  return files;
}

async function host({ bundle, clock }: Context): Promise<object> {
  const machine = { kernel: release(), arch: arch(), cpus: cpus().length, memoryBytes: totalmem() };
  const etcd = await runProgram('etcd', ['--version']).catch((thrown: unknown) => asClusterError(thrown).message);
  const now = { at: clock.wallIso(), uptimeSeconds: uptime(), load: loadavg() };
  return { claudecluster: await ownVersion(bundle), node: process.versions.node, etcd, ...machine, ...now };
}

async function updates(ctx: Context, options: GlobalOptions): Promise<object> {
  return withSession(ctx, options, async ({ control }) => {
    const list = await control.listUpdates(50);
    const records = [];
    for (const { id } of list.slice(0, lastUpdates)) records.push(await control.getUpdate(id));
    return { list, records };
  });
}

function nodeParts(ctx: Context, config: NodeConfig): Record<string, Part> {
  const { daemonLog, log } = nodePaths(config.own);
  const logs = {
    'daemon.log': daemonLog,
    'etcd.log': join(log, 'etcd.log'),
    'supervisor.log': join(log, 'supervisor.log'),
  };
  const logTails = Object.entries(logs).map(([name, path]): [string, Part] => [
    name,
    async () => tailLog(path, config),
  ]);
  const [program = '', ...words] = ctx.program;
  return {
    // Use a child process: on an installed host, `node status` permanently drops root privileges.
    'disk.json': async () => {
      const answer = await runProgram(program, [...words, 'node', 'status', '--json', '--config', config.file]);
      const { blocks, bavail, bsize } = await statfs(config.own);
      return { node: JSON.parse(answer), bytes: blocks * bsize, freeBytes: bavail * bsize };
    },
    ...Object.fromEntries(logTails),
    ...(isInstalled(config) ? units() : {}),
  };
}

function units(): Record<string, Part> {
  const all = [
    daemonUnit,
    guardUnit,
    helperUnit,
    'claudecluster-guard.service',
    'claudecluster-helper.service',
    'claudecluster-proxy.service',
    'claudecluster-proxy-setup.service',
  ];
  const properties =
    'Id,ActiveState,SubState,Result,NRestarts,ExecMainStatus,ExecMainStartTimestamp,MemoryCurrent,DropInPaths';
  const journal = ['--no-pager', '--lines=3000', '--output=short-iso', ...all.map((unit) => `--unit=${unit}`)];
  return {
    'units.txt': () => runProgram('systemctl', ['show', ...all, `--property=${properties}`]),
    'journal.txt': () => runProgram('journalctl', journal),
  };
}

async function runProgram(program: string, argv: string[]): Promise<string> {
  const { stdout } = await promisify(execFile)(program, argv, {
    timeout: programTimeoutMs,
    maxBuffer: 16 * 1024 * 1024,
  });
  return stdout;
}

/**
 * Returns the end of a log, from its first complete line. Root reads as the log's owner, so a symlink cannot expose
 * root's files.
 */
function tailLog(path: string, config: NodeConfig): string {
  const owner = isInstalled(config)
    ? lookUpUser(daemonUser)
    : { uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0 };
  if (!existsSync(path)) return 'no such file\n';
  using file = ownDescriptor(openRegularFile(path, owner));
  const from = Math.max(0, fstatSync(file.fd).size - logBytesMax);
  const buffer = Buffer.alloc(logBytesMax);
  const text = buffer.toString('utf8', 0, readSync(file.fd, buffer, 0, logBytesMax, from));
  return from === 0 ? text : text.slice(text.indexOf('\n') + 1);
}

const removed = '(removed)';

export const withoutSecrets = (text: string): string => hideSecrets(text, removed);

/** Keeps only known configuration keys. Hook arguments are removed, because they may contain secrets. */
export function configWithoutSecrets(config: NodeConfig): object {
  const hooks = Object.entries(config.hooks).flatMap(([name, hook]) => {
    if (hook === undefined) return [];
    const [program, ...others] = hook.argv;
    return [[name, { ...hook, argv: [program, ...others.map(() => removed)] }]];
  });
  return { ...config, hooks: Object.fromEntries(hooks) };
}
