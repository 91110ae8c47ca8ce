/** The tool that lists the names of a service's secrets. No tool reads or changes a value. */
import type { McpServer } from '@modelcontextprotocol/server';
import { z } from 'zod';
import type { Context } from '../client/context.ts';
import { readSecretList, secretListLines } from '../client/services/secret-list.ts';
import { toolResult } from './results.ts';
import { service } from './service-schemas.ts';
import { inSession, reading } from './tools.ts';

const secret = z.looseObject({
  name: z.string(),
  setAt: z.string(),
  setBy: z.string(),
  hidesEnv: z.boolean().optional().describe('true: it hides a value under `env` in the manifest'),
});

export function registerSecretsTool(server: McpServer, ctx: Context, config: string): void {
  server.registerTool(
    'list_secrets',
    {
      title: 'Names of the secrets',
      description:
        "Returns the names of a service's secrets, and who set each and when, but never a value. The user sets one " +
        'with `claudecluster secrets set`. Requires the role deployer or operator.',
      inputSchema: z.strictObject({ service }),
      outputSchema: z.looseObject({ service: z.string(), secrets: z.array(secret) }),
      annotations: reading,
    },
    (input) =>
      inSession(ctx, config, async (session) => {
        const listed = await readSecretList(session, input.service);
        return toolResult(secretListLines(listed), listed);
      }),
  );
}
