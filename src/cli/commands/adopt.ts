/** `claudecluster services adopt` and `services release-to-host`. Both work on this host alone. */
import type { ConsentOptions } from '../consent.ts';
import type { CliCommand } from '../register.ts';
import { withGlobals } from '../register.ts';
import type { AdoptFlags } from '../services/adoption.ts';
import { onService, withNamedService } from '../services/service-argument.ts';

const collect = (value: string, before: string[] = []): string[] => [...before, value];
const load = () => import('../services/adoption.ts');

function withConfirmation(command: CliCommand): CliCommand {
  return withGlobals(command)
    .option('--dry-run', 'only show the changes (default: make them)')
    .option('--yes', 'skip the confirmation (default: ask on a terminal)');
}

export function registerAdoption(services: CliCommand): void {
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
    .examples('claudecluster services adopt shop.service --dry-run', 'claudecluster services adopt nginx --as-root')
    .runs(async (ctx, unit: string, options: AdoptFlags) => (await load()).adoptUnit(ctx, unit, options));
  withConfirmation(withNamedService(services.command('release-to-host')))
    .description('undo an adoption on this host, keeping the newest committed code (requires root)')
    .examples('claudecluster services release-to-host shop')
    .runs(onService(async (ctx, name, options: ConsentOptions) => (await load()).returnUnit(ctx, name, options)));
}
