/** `claudecluster dev …`: runs a development cluster on this machine. */
import { Option } from 'commander';
import { shellWord } from '../../base/shell.ts';
import { type Context, type GlobalOptions, jsonLine, printResult } from '../../client/context.ts';
import { parseCount, parseDuration } from '../../client/duration.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { ClusterError } from '../../errors.ts';
import { type Register, withGlobals } from '../register.ts';

interface UpOptions extends GlobalOptions {
  nodes?: string;
  workers?: string;
  dir?: string;
  heartbeat?: string;
  certificateLife?: string;
  release?: string;
  etcd?: string;
  timeout?: string;
  detach?: boolean;
}
interface DownOptions extends GlobalOptions {
  dir?: string;
  purge?: boolean;
}

/** The limit that etcd recommends: more voters slow down every write without adding safety. */
const maxVoters = 7;

const nodesAre = (count: number): string => (count === 1 ? '1 node is' : `${count} nodes are`);

export const register: Register = (program) => {
  const dev = program.command('dev').description('run a local development cluster');
  withGlobals(dev.command('up'))
    .description('create the cluster if needed, start it and wait until all nodes are healthy')
    .option('--nodes <count>', 'number of voters, each with its own etcd member (default: 3)')
    .option('--workers <count>', 'number of workers (default: 0)')
    .option('--dir <dir>', 'cluster directory (default: ./.claudecluster-dev)')
    .option('--heartbeat <duration>', 'heartbeat interval (default: 5s)')
    .addOption(
      new Option('--certificate-life <duration>', 'lifetime of node certificates, for renewal tests').hideHelp(),
    )
    .option('--release <dir>', 'build that the nodes start with (default: this build, or ./dist)')
    .option(
      '--etcd <file>',
      "YAML file with the voters' `etcd` section, to use an external etcd (default: each voter runs a member)",
    )
    .option('--timeout <duration>', 'how long to wait for all nodes to become healthy (default: 60s)')
    .option('--detach', 'run in the background (default: stream the logs and stop on Ctrl-C)')
    .examples('claudecluster dev up', 'claudecluster dev up --nodes 5 --heartbeat 1s --detach --json')
    .runs(up);
  withGlobals(dev.command('down'))
    .description('stop the cluster and keep its data for the next `dev up`')
    .option('--dir <dir>', 'cluster directory (default: ./.claudecluster-dev)')
    .option('--purge', 'also delete the cluster directory (default: keep it)')
    .examples('claudecluster dev down', 'claudecluster dev down --purge --dir /tmp/c1')
    .runs(down);
};

async function up(ctx: Context, options: UpOptions): Promise<ExitCode> {
  const voters = options.nodes === undefined ? undefined : parseCount(options.nodes, '--nodes');
  if (voters !== undefined && voters > maxVoters) {
    throw new ClusterError('usage', '--nodes: too many voters', {
      seen: `${voters}`,
      wanted: `at most ${maxVoters}`,
      next: 'use --workers for additional nodes',
    });
  }
  const workers = options.workers === undefined ? undefined : parseCount(options.workers, '--workers', 0);
  const heartbeatMs = options.heartbeat === undefined ? undefined : parseDuration(options.heartbeat, '--heartbeat');
  const healthyWithinMs = parseDuration(options.timeout ?? '60s', '--timeout');
  const signal = ctx.interrupts('ignore');
  const [{ devDir }, { devUp }] = await Promise.all([import('../dev/directory.ts'), import('../dev/up.ts')]);
  const dir = devDir(ctx, options.dir);
  const { certificateLife, release } = options;
  const certificateLifeMs =
    certificateLife === undefined ? undefined : parseDuration(certificateLife, '--certificate-life');
  const etcd = options.etcd === undefined ? undefined : await readSection(options.etcd);
  const request = { dir, healthyWithinMs, signal, voters, workers, heartbeatMs, certificateLifeMs, release, etcd };
  const cluster = await devUp(ctx, request);
  const { devPaths } = await import('../dev/layout.ts');
  const { config } = devPaths(dir);
  const { readinessAddress } = await import('../../supervisor/services/ports.ts');
  const nodes = cluster.nodes.map(({ nodeId, address, base }) => ({
    nodeId,
    address,
    base,
    readiness: readinessAddress(base),
  }));
  const rows = nodes.map(
    ({ nodeId, address, readiness }) =>
      `  ${nodeId}  ${address}${readiness === null ? '' : `  readiness of services: http://${readiness}/ready/NAME`}\n`,
  );
  const text =
    `${nodesAre(nodes.length)} healthy in ${dir}\n${rows.join('')}\n` +
    `  export CLAUDECLUSTER_CONFIG=${shellWord(config)}\n  claudecluster status\n` +
    (options.detach ? `  claudecluster dev down --dir ${shellWord(dir)}\n` : '  Press Ctrl-C to stop the cluster.\n');
  await printResult(ctx, options, { dir, config, nodes }, text);
  return options.detach ? exit.done : inForeground(ctx, dir, signal);
}

/** The daemons validate the content, as they do for any configuration. */
async function readSection(file: string): Promise<object> {
  const [{ readUserText }, { parseSettings }] = await Promise.all([
    import('../../base/user-text.ts'),
    import('../../base/yaml-file.ts'),
  ]);
  return parseSettings(readUserText(file), file);
}

async function inForeground(ctx: Context, dir: string, signal: AbortSignal): Promise<ExitCode> {
  const [{ followLogs }, { readDevCluster }, { devDown }] = await Promise.all([
    import('../dev/logs.ts'),
    import('../dev/create.ts'),
    import('../dev/down.ts'),
  ]);
  const nodes = readDevCluster(dir)?.nodes ?? [];
  try {
    await followLogs(nodes, ctx.clock, signal, (text) => ctx.stderr.write(text));
  } finally {
    await ctx.stderr.write('stopping the cluster\n');
    await devDown(ctx, dir, false);
  }
  return exit.done;
}

async function down(ctx: Context, options: DownOptions): Promise<ExitCode> {
  // Ignore interrupts: stopping takes about a second, and a half-stopped cluster is worse than the wait.
  ctx.interrupts('ignore');
  const [{ devDir }, { devDown }] = await Promise.all([import('../dev/directory.ts'), import('../dev/down.ts')]);
  const dir = devDir(ctx, options.dir);
  const done = await devDown(ctx, dir, options.purge === true);
  const what = done.nodes === 0 && !done.purged ? 'no cluster' : `${nodesAre(done.nodes)} stopped`;
  if (options.json) await jsonLine(ctx, { dir, ...done });
  else await ctx.stdout.write(`${what} in ${dir}${done.purged ? '; the directory was deleted' : ''}\n`);
  for (const process of done.ended) await ctx.stderr.write(`killed leftover process: ${process}\n`);
  return exit.done;
}
