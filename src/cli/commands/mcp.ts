/** `claudecluster mcp` */

import { resolve } from 'node:path';
import { type Context, clientConfigFile, type GlobalOptions, jsonLine } from '../../client/context.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { ClusterError } from '../../errors.ts';
import { type Register, withGlobals } from '../register.ts';

interface McpOptions extends GlobalOptions {
  listen?: string;
  cert?: string;
  key?: string;
  release?: string;
  yes?: boolean;
  buildImages?: boolean;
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
    .option(
      '--release <dir>',
      "the build for calls of initiate_rolling_update without `release` (default: the leader's installed release)",
    )
    .option(
      '--yes',
      'with --release: those calls start the update at once (default: they need a second call with `plan`)',
    )
    .option('--build-images', "let the tool deploy build a manifest's Dockerfile on this machine (default: refuse)")
    .examples(
      'claudecluster mcp --release dist --yes                                one call updates to dist',
      'claudecluster mcp --config agent.yaml                                 stdio, started by the agent',
      'claudecluster mcp --config agent.yaml --listen 127.0.0.1:7430         for agents on this machine',
    )
    .runs(mcp, '');
};

async function mcp(ctx: Context, options: McpOptions): Promise<ExitCode> {
  const { listen, cert, key, release, yes = false } = options;
  if (release === '' || (yes && release === undefined)) {
    const message = release === '' ? '--release is empty' : '--yes requires --release';
    throw new ClusterError('usage', message, { wanted: '--release DIR, such as dist' });
  }
  if (listen === undefined && (cert ?? key) !== undefined) {
    throw new ClusterError('usage', '--cert and --key require --listen', { wanted: '--listen HOST:PORT' });
  }
  const show = async (url: string): Promise<void> => {
    if (options.json) await jsonLine(ctx, { url });
    else await ctx.stdout.write(`${url}\nPress Ctrl-C to stop the server. Running updates continue.\n`);
  };
  const http = listen === undefined ? undefined : { listen, show, ...(cert && { cert }), ...(key && { key }) };
  const local = release === undefined ? undefined : { dir: resolve(ctx.cwd, release), isConfirmed: yes };
  const forAgents: Context = { ...ctx, agentsMayBuild: options.buildImages === true };
  await forAgents.serveMcp(await clientConfigFile(ctx, options), http, local);
  return exit.done;
}
