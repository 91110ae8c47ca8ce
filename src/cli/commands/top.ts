/** `claudecluster top` */

import { type Context, type GlobalOptions, jsonLine, printLines, withSession } from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { parsePeriod } from '../../client/moment-option.ts';
import { topLines } from '../../client/services/top-text.ts';
import { type Register, withGlobals, withVia } from '../register.ts';
import { type EnvOption, envOption, serviceOf } from '../services/service-argument.ts';

interface TopOptions extends GlobalOptions, EnvOption {
  since?: string;
  until?: string;
}

export const register: Register = (program) => {
  withVia(withGlobals(program.command('top')))
    .argument('[NAME]', 'the service (default: compare all services)')
    .addOption(envOption())
    .description('show what is slow: processor time and memory, pages, queries and locks')
    .option('--since <age|time>', 'the beginning of the period, at most a day ago (default: 5m before its end)')
    .option('--until <age|time>', 'its end (default: now)')
    .examples(
      'claudecluster top',
      'claudecluster top shop',
      'claudecluster top shop --since 12h    PEAK has the time of an incident',
      "claudecluster top shop --since '2027-01-08 03:00' --until '2027-01-08 03:30'",
    )
    .runs(top);
};

async function top(ctx: Context, name: string | undefined, options: TopOptions): Promise<ExitCode> {
  const period = parsePeriod(options, ctx.clock.wallIso());
  const service = (name ?? options.env) === undefined ? undefined : await serviceOf(ctx, name, options);
  const view = await withSession(ctx, options, ({ services }) =>
    services.top({ ...period, ...(service && { service }) }),
  );
  await (options.json ? jsonLine(ctx, view) : printLines(ctx, topLines(view, service)));
  return exit.done;
}
