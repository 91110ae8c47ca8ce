/** `claudecluster mcp` */

import { type Context, clientConfigFile, type GlobalOptions, jsonLine } from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { ClusterError } from '../../errors.ts';
import { type Register, withGlobals } from '../register.ts';

interface McpOptions extends GlobalOptions {
  listen?: string;
  cert?: string;
  key?: string;
}

export const register: Register = (program) => {
  withGlobals(program.command('mcp'))
    .description("run an MCP server for AI agents, with your certificate's permissions")
    .option(
      '--listen <host:port>',
      'serve over HTTPS to clients whose certificate has the same name as yours (default: stdio)',
    )
    .option(
      '--cert <file>',
      'server certificate for --listen, in PEM format (default: your certificate, valid only on this machine)',
    )
    .option('--key <file>', "private key for --cert (default: your certificate's key)")
    .examples(
      'claudecluster mcp --config agent.yaml                                 stdio, started by the agent',
      'claudecluster mcp --config agent.yaml --listen 127.0.0.1:7430         for agents on this machine',
    )
    .runs(mcp, '');
};

async function mcp(ctx: Context, options: McpOptions): Promise<ExitCode> {
  const { listen, cert, key } = options;
  if (listen === undefined && (cert ?? key) !== undefined) {
    throw new ClusterError('usage', '--cert and --key require --listen', { wanted: '--listen HOST:PORT' });
  }
  const show = async (url: string): Promise<void> => {
    if (options.json) await jsonLine(ctx, { url });
    else await ctx.stdout.write(`${url}\nPress Ctrl-C to stop the server. Running updates continue.\n`);
  };
  const http = listen === undefined ? undefined : { listen, show, ...(cert && { cert }), ...(key && { key }) };
  await ctx.serveMcp(await clientConfigFile(ctx, options), http);
  return exit.done;
}
