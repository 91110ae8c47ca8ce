/** `claudecluster ui` */

import { type Context, clientConfigFile, type GlobalOptions, jsonLine } from '../../client/context.ts';
import { parseCount } from '../../client/duration.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { ClusterError } from '../../errors.ts';
import { type Register, withGlobals } from '../register.ts';

interface UiOptions extends GlobalOptions {
  port: string;
  at?: string;
}

export const register: Register = (program) => {
  withGlobals(program.command('ui'))
    .description("serve the web UI locally, with your certificate's permissions")
    .option('--port <number>', 'port to listen on at 127.0.0.1; 0 picks a free port', '0')
    .option(
      '--at <url>',
      'print a login link for the web UI that a voter serves at this URL, and exit (default: serve it locally)',
    )
    .examples('claudecluster ui', 'claudecluster ui --at http://127.0.0.1:7425')
    .runs(ui, '');
};

async function ui(ctx: Context, options: UiOptions): Promise<ExitCode> {
  const port = parseCount(options.port, '--port', 0);
  if (options.at !== undefined && port !== 0) {
    throw new ClusterError('usage', "use either --port (local web UI) or --at (a voter's web UI), not both");
  }
  const show = async (url: string, then: string): Promise<void> => {
    if (options.json) await jsonLine(ctx, { url });
    else await ctx.stdout.write(`Open this single-use link within a minute:\n  ${url}\n${then}`);
  };
  const file = await clientConfigFile(ctx, options);
  if (options.at === undefined) {
    await ctx.serveUi(file, port, (url) => show(url, 'Press Enter for a new link, or Ctrl-C to stop.\n'));
  } else {
    const { openPage } = await import('../host/open-page.ts');
    await show(await openPage(ctx, file, options.at), 'You stay logged in for eight hours.\n');
  }
  return exit.done;
}
