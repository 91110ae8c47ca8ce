/** `claudecluster services adopt` and `services release-to-host`. Both work on this host alone. */
import type { Command } from 'commander';
import { exitCodesHelp } from '../../client/exit-codes.ts';
import { examples, optionsOf, type Registration, withGlobals } from '../register.ts';

const collect = (value: string, before: string[] = []): string[] => [...before, value];
const load = () => import('../services/adoption.ts');

function withConfirmation(command: Command): Command {
  return withGlobals(command)
    .option('--dry-run', 'only show the changes (default: make them)')
    .option('--yes', 'skip the confirmation (default: ask on a terminal)');
}

export function registerAdoption(services: Command, { ctx, run }: Registration): void {
  withConfirmation(services.command('adopt'))
    .description('manage an existing systemd unit of this host, without restarting it (requires root)')
    .argument('<UNIT>', 'such as shop.service')
    .option('--name <name>', 'the name of the service (default: that of the unit)')
    .option('--code <path>', 'the directory or program that releases replace (default: from the unit)')
    .option('--port <port>', 'the port to check until the first deployment (default: where the unit listens)')
    .option(
      '--keep <path>',
      'keep this path of the code directory on the host; repeatable (default: detected)',
      collect,
    )
    .option('--as-code <path>', 'treat this path as code, not as data; repeatable (default: detected)', collect)
    .option('--as-root', 'accept a unit that runs as root; only operators can deploy it (default: refuse it)')
    .addHelpText(
      'after',
      examples('claudecluster services adopt shop.service --dry-run', 'claudecluster services adopt nginx --as-root'),
    )
    .addHelpText('after', exitCodesHelp)
    .action((unit: string, _: unknown, self) =>
      run(load().then(({ adoptUnit }) => adoptUnit(ctx, unit, optionsOf(self)))),
    );
  withConfirmation(services.command('release-to-host'))
    .description('undo an adoption on this host, keeping the newest committed code (requires root)')
    .argument('<NAME>', 'the service')
    .addHelpText('after', examples('claudecluster services release-to-host shop'))
    .addHelpText('after', exitCodesHelp)
    .action((name: string, _: unknown, self) =>
      run(load().then(({ returnUnit }) => returnUnit(ctx, name, optionsOf(self)))),
    );
}
