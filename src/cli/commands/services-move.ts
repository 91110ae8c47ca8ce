/** `claudecluster services move`. Its steps are in ../move/. */
import type { MoveOptions } from '../move/command.ts';
import { type CliCommand, withGlobals, withVia } from '../register.ts';
import { onService, withNamedService } from '../services/service-argument.ts';

const exitCodes = `
Exit codes: 0 done, aborted, or already there · 1 unexpected error · 2 usage · 3 refused, or the pause would be too long
            4 failed, the old host keeps the service · 5 the service may be down
            6 interrupted or connection lost (the move continues; the same command follows it)`;

export function registerMove(services: CliCommand): void {
  withVia(withGlobals(withNamedService(services.command('move'))))
    .description('move a service with its data to another host, while it serves')
    .option('--to <node>', 'the node that gets it (required, except with --abort)')
    .option('--dry-run', 'only check both hosts and print the plan (default: apply it)')
    .option('--yes', 'do not ask for confirmation (default: ask on a terminal, refuse without one)')
    .option('--detach', 'exit with code 0 once the move has started (default: show it until it ends)')
    .option('--abort', 'cancel the running move, before its switch (default: start or follow one)')
    .option('--accept-downtime', 'go on if requests would wait over 60s, and fail (default: ask, even with --yes)')
    .option('--accept-loss', "start on NODE's old copy, after the data's host has left the cluster (default: refuse)")
    .option('--sudo-password-file <file>', 'file with the password for sudo, to install packages (default: ask)')
    .examples(
      'claudecluster services move shop --to host2 --dry-run',
      'claudecluster services move shop --to host2   start the move, or follow the running one',
      'claudecluster services move shop --abort',
    )
    .runs(
      onService(async (ctx, service, options: MoveOptions) =>
        (await import('../move/command.ts')).moveService(ctx, service, options),
      ),
      exitCodes,
    );
}
