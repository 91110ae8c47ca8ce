/** The tool that begins and ends the maintenance of a service. */
import type { McpServer } from '@modelcontextprotocol/server';
import { z } from 'zod';
import type { Context } from '../client/context.ts';
import { maintenanceLines } from '../client/services/maintenance-text.ts';
import { maintenanceMessageSchema, maintenanceResultSchema } from '../deploy/domains/maintenance-api.ts';
import { serviceNameSchema } from '../services/messages.ts';
import { toolResult } from './results.ts';
import { changing, inSession } from './tools.ts';

export function registerMaintenanceTool(server: McpServer, ctx: Context, config: string): void {
  server.registerTool(
    'set_maintenance',
    {
      title: 'Turn the maintenance page on or off',
      description:
        'With `on: true`, all requests to the domains of a service get 503 and a plain page, at once and until a call with ' +
        '`on: false`. Workers, jobs and deployments continue. `pending` names the hosts that lack the change. ' +
        'Requires a role that may deploy the service.',
      inputSchema: z.strictObject({
        service: serviceNameSchema.describe('the name of a service'),
        on: z.boolean(),
        message: maintenanceMessageSchema
          .optional()
          .describe('plain text that every visitor sees. Only with `on: true`'),
      }),
      outputSchema: maintenanceResultSchema,
      annotations: { ...changing, idempotentHint: true },
    },
    ({ service, on, message }) =>
      inSession(ctx, config, async ({ services }) => {
        const request = { service, on, by: `mcp:${ctx.user}`, ...(message !== undefined && { message }) };
        const result = await services.changeMaintenance(request);
        return toolResult(maintenanceLines(result), result);
      }),
  );
}
