/** `claudecluster rollback` */
import { optionsOf, type Register } from '../register.ts';
import { changeNamedService } from '../services/change.ts';
import { type ChangeOptions, withChangeFlags, withRolloutFlags } from '../services/flags.ts';

export const register: Register = ({ program, ctx, run }) => {
  const command = program
    .command('rollback')
    .description('return a service to an earlier release, with the same checks')
    .argument('<NAME>', 'the service')
    .argument('[VERSION]', 'a version or a release hash from `services show` (default: the previous release)')
    .option('--local', 'only on this host, as root; needs neither quorum nor daemon (default: on all hosts)');
  withChangeFlags(
    withRolloutFlags(command),
    'claudecluster rollback shop',
    'claudecluster rollback shop 1.7.2 --yes',
    'sudo claudecluster rollback shop --local    Ctrl-C returns to the release that ran before',
  ).action((name: string, version: string | undefined, _: unknown, self) => {
    const options = optionsOf<ChangeOptions>(self);
    if (!options.local) return run(changeNamedService(ctx, 'rollback', name, options, version));
    const loaded = import('../services/local-rollback.ts');
    return run(loaded.then(({ rollBackLocally }) => rollBackLocally(ctx, name, version, options)));
  });
};
