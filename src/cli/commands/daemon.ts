/** `claudecluster daemon` */
import { setFlagsFromString } from 'node:v8';
import { type Context, configFile, type GlobalOptions } from '../../front/context.ts';
import { type ExitCode, exit } from '../../front/exit-codes.ts';
import type { RunCli } from '../compose/in-daemon.ts';
import { examples, optionsOf, type Register, withGlobals } from '../register.ts';

/** The daemon runs some node commands itself, through `runCli`. */
export const daemonCommand = (runCli: RunCli): { register: Register } => ({
  register: ({ program, ctx, run }) => {
    withGlobals(program.command('daemon'))
      .description('run the node in the foreground (started by systemd or `supervise`)')
      .addHelpText('after', examples('claudecluster daemon --config /etc/claudecluster/config.yaml'))
      .addHelpText('after', '\nOn SIGTERM the node drains, transfers Raft leadership, stops etcd and exits within 10s.')
      .action((_, self) => run(daemon(ctx, optionsOf(self), runCli)));
  },
});

/**
 * V8 sizes its heap for the whole host, and keeps what one busy minute needed. These flags set no limit. They are set
 * here because an older launcher passes none, and after the imports because other flags invalidate cached code.
 */
function tuneForIdling(): void {
  const smallHeap = ['--semi-space-growth-factor=1', '--heap-growing-percent=20', '--optimize-for-size'];
  // Optimising code that runs a few times a second costs more than it saves. Busy code still gets there, a little later.
  // After a busy phase, one full collection frees nearly as much as V8's three.
  const byVersion = process.versions.node.startsWith('20.')
    ? ['--interrupt-budget=2000000', '--memory-reducer-single-gc']
    : ['--invocation-count-for-maglev=10000', '--invocation-count-for-turbofan=60000'];
  // The young generation is too small to be worth a second thread. Baseline code would stay in memory, and an idle
  // daemon is no slower without it.
  for (const flag of [...smallHeap, ...byVersion, '--no-parallel-scavenge', '--no-sparkplug']) setFlagsFromString(flag);
}

export async function daemon(ctx: Context, options: GlobalOptions, runCli: RunCli): Promise<ExitCode> {
  const { isInstalled, loadNodeConfig } = await import('../../daemon/config.ts');
  const { runDaemon } = await import('../../daemon/compose/daemon.ts');
  const { nodeCommandsInDaemon } = await import('../compose/in-daemon.ts');
  const config = loadNodeConfig(configFile(ctx, options));
  tuneForIdling();
  const runInDaemon = nodeCommandsInDaemon(ctx, { file: config.file, isInstalled: isInstalled(config), runCli });
  return (await runDaemon({ config, bundle: ctx.bundle, runInDaemon })) ?? exit.done;
}
