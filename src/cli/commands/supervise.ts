/** `claudecluster supervise` */

import { existsSync } from 'node:fs';
import { dirname } from 'node:path';
import { Option } from 'commander';
import { nodePaths } from '../../base/paths.ts';
import { stderrDestination } from '../../base/stderr.ts';
import { type Context, configFile, type GlobalOptions } from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import type { NodeConfig } from '../../config/node.ts';
import { asClusterError } from '../../errors.ts';
import type { Logger } from '../../ports/logger.ts';
import { type Register, withGlobals } from '../register.ts';

interface SuperviseOptions extends GlobalOptions {
  takeOver?: boolean;
  servicesOf?: string;
  hash?: string;
  build?: boolean;
  snapshotStep?: boolean;
  databaseImport?: boolean;
  skipFailed?: boolean;
  reindex?: boolean;
  connect?: boolean;
  readOnly?: boolean;
  files?: string[];
  imageNetwork?: string[];
}

export const register: Register = (program) => {
  withGlobals(program.command('supervise'))
    .description('run the guard and keep the daemon running on a host without systemd')
    // Only a supervisor passes this flag, to its successor (design/releases.md). Other releases depend on its
    // name.
    .addOption(new Option('--take-over', 'take over from the supervisor that started this one').hideHelp())
    .addOption(new Option('--services-of <base>', 'supervise the services of a node instead of its daemon').hideHelp())
    .addOption(new Option('--hash <service>', 'with --services-of: hash the releases of a service').hideHelp())
    .addOption(new Option('--build', 'with --services-of: run the build that the supervisor passes').hideHelp())
    .addOption(new Option('--snapshot-step', 'with --services-of: run one step of a snapshot').hideHelp())
    .addOption(new Option('--database-import', 'with --services-of: import the dump on standard input').hideHelp())
    .addOption(new Option('--skip-failed', 'with --database-import: leave out what fails').hideHelp())
    .addOption(new Option('--reindex', 'with --database-import: rebuild indexes instead').hideHelp())
    .addOption(new Option('--connect', 'with --database-import: relay a database client instead').hideHelp())
    .addOption(new Option('--read-only', 'with --connect: keep it from writing').hideHelp())
    .addOption(new Option('--files <arguments...>', 'with --services-of: run the file server').hideHelp())
    .addOption(new Option('--image-network <arguments...>', "with --services-of: keep an image's network").hideHelp())
    .examples('claudecluster supervise --config /srv/node/config.yaml')
    .runs(supervise, '\nOn SIGTERM or SIGINT the supervisor stops the daemon and exits. Logs go to stderr.');
};

async function supervise(ctx: Context, options: SuperviseOptions): Promise<ExitCode> {
  if (options.build) {
    const { serveInheritedBuild } = await import('../../supervisor/services/builds.ts');
    return (await serveInheritedBuild()) === 0 ? exit.done : exit.failed;
  }
  if (options.snapshotStep) {
    const { serveStep } = await import('../../sandbox/snapshots/serve.ts');
    return (await serveStep()) === 0 ? exit.done : exit.failed;
  }
  if (options.databaseImport) {
    const { serveDatabaseCommand } = await import('../../sandbox/postgres/serve.ts');
    return serveDatabaseCommand(options);
  }
  if (options.files) {
    const { serveFiles } = await import('../../sandbox/files/server.ts');
    return (await serveFiles(options.files)) === 0 ? exit.done : exit.failed;
  }
  if (options.imageNetwork) {
    const { keepNetwork } = await import('../../sandbox/image/network/keeper.ts');
    return (await keepNetwork(options.imageNetwork)) === 0 ? exit.done : exit.failed;
  }
  if (options.servicesOf !== undefined) return superviseServices(ctx, options.servicesOf, options.hash);
  const [{ loadNodeConfig }, { runSupervisor }, { predecessorOf }, { convertDist }, { importerOf }] = await Promise.all(
    [
      import('../../config/node.ts'),
      import('../../supervisor/node/supervise.ts'),
      import('../../supervisor/node/handover.ts'),
      import('../../operator/convert-dist.ts'),
      import('../compose/transfer.ts'),
    ],
  );
  const [{ verifyRelease }, { pino }] = await Promise.all([import('../../release/verify.ts'), import('pino')]);
  const config = loadNodeConfig(configFile(ctx, options));
  const logger = pino({ level: config.logLevel, base: { nodeId: config.nodeId } }, stderrDestination());
  for (const warning of config.warnings) logger.warn({ file: config.file }, warning);
  const predecessor = options.takeOver ? predecessorOf(process) : undefined;
  if (predecessor === undefined) await checkHostPrograms(ctx, config, logger);
  await runSupervisor({
    configFile: config.file,
    base: config.base,
    clock: ctx.clock,
    logger,
    // A second signal must not make the supervisor exit and leave its daemon running.
    signal: ctx.interrupts('ignore'),
    convert: (base) =>
      convertDist({
        base,
        importDirectory: importerOf(config),
        atIso: ctx.clock.wallIso(),
      }),
    codeDir: dirname(ctx.bundle),
    verify: verifyRelease,
    ...(predecessor === undefined ? {} : { predecessor }),
  });
  return exit.done;
}

async function superviseServices(ctx: Context, base: string, toHash: string | undefined): Promise<ExitCode> {
  const [{ runServiceSupervisor }, { pino }] = await Promise.all([
    import('../../supervisor/services/supervise.ts'),
    import('pino'),
  ]);
  const logger = pino({ base: null }, stderrDestination());
  if (toHash !== undefined) {
    const { hashService } = await import('../../supervisor/services/hourly-hash.ts');
    await hashService({ base, clock: ctx.clock, logger }, toHash);
    return exit.done;
  }
  await runServiceSupervisor({
    base,
    program: ctx.program,
    clock: ctx.clock,
    logger,
    signal: ctx.interrupts('ignore'),
  });
  return exit.done;
}

/**
 * Reports missing host programs once at startup, instead of at every failed start of the daemon.
 * Throws ClusterError 'operator-needed' if a voter has no etcd, except during a trial or probation, which must be able
 * to end, because a node rolls back without any help (P3).
 */
async function checkHostPrograms(ctx: Context, config: NodeConfig, logger: Logger): Promise<void> {
  const { findPrograms } = await import('../../daemon/etcd/find.ts');
  const searchPaths = { path: ctx.env.PATH, cwd: config.base };
  const logMissing = (thrown: unknown): void =>
    logger.error({ err: asClusterError(thrown).toJSON() }, 'a required program is missing on this host');
  if (config.role === 'voter' && config.etcd !== undefined && !('endpoints' in config.etcd)) {
    const { trial, trialEnding, probation } = nodePaths(config.base);
    const onTrial = [trial, trialEnding, probation].some((path) => existsSync(path));
    const search = findPrograms([{ name: 'etcd', binary: config.etcd.binary }], searchPaths);
    await (onTrial ? search.catch(logMissing) : search);
  }
  // rsync is needed only to fetch a release, so the node can start without it.
  await findPrograms([{ name: 'rsync' }], searchPaths).catch(logMissing);
}
