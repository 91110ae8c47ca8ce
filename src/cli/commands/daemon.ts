/** `claudecluster daemon` */
import { setFlagsFromString } from 'node:v8';
import { type Context, configFile, type GlobalOptions } from '../../front/context.ts';
import { type ExitCode, exit } from '../../front/exit-codes.ts';
import { examples, optionsOf, type Register, withGlobals } from '../register.ts';

export const register: Register = ({ program, ctx, run }) => {
  withGlobals(program.command('daemon'))
    .description('run the node in the foreground (started by systemd or `supervise`)')
    .addHelpText('after', examples('claudecluster daemon --config /etc/claudecluster/config.yaml'))
    .addHelpText('after', '\nOn SIGTERM the node drains, transfers Raft leadership, stops etcd and exits within 10s.')
    .action((_, self) => run(daemon(ctx, optionsOf(self))));
};

/**
 * V8 sizes its heap for the whole host, and keeps what one busy minute needed. These flags set no limit. They are set
 * here because an older launcher passes none, and after the imports because other flags invalidate cached code.
 */
function keepHeapSmall(): void {
  setFlagsFromString('--semi-space-growth-factor=1');
  setFlagsFromString('--heap-growing-percent=30');
  setFlagsFromString('--optimize-for-size');
}

export async function daemon(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  const { loadNodeConfig } = await import('../../daemon/config.ts');
  const { runDaemon } = await import('../../daemon/compose/daemon.ts');
  const config = loadNodeConfig(configFile(ctx, options));
  keepHeapSmall();
  return (await runDaemon({ config, bundle: ctx.bundle })) ?? exit.done;
}
