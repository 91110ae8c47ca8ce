/** `claudecluster daemon` */
import { type Context, configFile, type GlobalOptions } from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import type { RunCli } from '../compose/in-daemon.ts';
import { type Register, withGlobals } from '../register.ts';

/** The daemon runs some node commands itself, through `runCli`. */
export const daemonCommand = (runCli: RunCli): { register: Register } => ({
  register: (program) => {
    withGlobals(program.command('daemon'))
      .description('run the node in the foreground (started by systemd or `supervise`)')
      .examples('claudecluster daemon --config /etc/claudecluster/config.yaml')
      .runs(
        (ctx, options: GlobalOptions) => daemon(ctx, options, runCli),
        '\nOn SIGTERM the node drains, transfers Raft leadership, stops etcd and exits within 10s.',
      );
  },
});

async function daemon(ctx: Context, options: GlobalOptions, runCli: RunCli): Promise<ExitCode> {
  const { loadNodeConfig } = await import('../../config/node.ts');
  const { runDaemon } = await import('../../daemon/compose/daemon.ts');
  const { nodeCommandsInDaemon } = await import('../compose/in-daemon.ts');
  const config = loadNodeConfig(configFile(ctx, options));
  const runInDaemon = nodeCommandsInDaemon(ctx, { file: config.file, runCli });
  return (await runDaemon({ config, bundle: ctx.bundle, runInDaemon })) ?? exit.done;
}
