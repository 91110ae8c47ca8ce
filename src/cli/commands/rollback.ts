/** `claudecluster rollback` */
import { optionsOf, type Register } from '../register.ts';
import { changeNamedService } from '../services/change.ts';
import { type ChangeOptions, withChangeFlags, withRolloutFlags } from '../services/flags.ts';

export const register: Register = ({ program, ctx, run }) => {
  const command = program
    .command('rollback')
    .description('return a service to an earlier release, with the same checks')
    .argument('<NAME>', 'the service')
    .argument('[VERSION]', 'a version or a release hash from `services show` (default: the previous release)');
  withChangeFlags(
    withRolloutFlags(command),
    'claudecluster rollback shop',
    'claudecluster rollback shop 1.7.2 --yes',
  ).action((name: string, version: string | undefined, _: unknown, self) =>
    run(changeNamedService(ctx, 'rollback', name, optionsOf<ChangeOptions>(self), version)),
  );
};
