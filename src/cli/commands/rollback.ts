/** `claudecluster rollback` */
import type { Register } from '../register.ts';
import { changeNamedService } from '../services/change.ts';
import { type ChangeOptions, withChangeFlags, withRolloutFlags } from '../services/flags.ts';
import { onService, withService } from '../services/service-argument.ts';

export const register: Register = (program) => {
  const command = withService(program.command('rollback'))
    .description('return a service to an earlier release, with the same checks')
    .argument('[VERSION]', 'a version or a release hash from `services show` (default: the previous release)')
    .option('--local', 'only on this host, as root; needs neither quorum nor daemon (default: on all hosts)');
  withChangeFlags(
    withRolloutFlags(command),
    'claudecluster rollback shop',
    'claudecluster rollback shop 1.7.2 --yes',
    "claudecluster rollback --env staging        in the project's directory",
    'sudo claudecluster rollback shop --local    Ctrl-C returns to the release that ran before',
  ).runs(
    onService(async (ctx, name, version: string | undefined, options: ChangeOptions) => {
      if (!options.local) return changeNamedService(ctx, 'rollback', name, options, version);
      return (await import('../services/local-rollback.ts')).rollBackLocally(ctx, name, version, options);
    }),
  );
};
