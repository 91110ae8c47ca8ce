/** The tool that lets a one-way upgrade continue. */
import type { McpServer } from '@modelcontextprotocol/server';
import type { Context } from '../client/context.ts';
import { recordHead } from '../client/render/report.ts';
import { line } from '../client/render/text.ts';
import { approvalSchema } from '../deploy/service-api.ts';
import { toolResult } from './results.ts';
import { recordOutput } from './schemas.ts';
import { changing, inSession } from './tools.ts';

export function registerApprovalTool(server: McpServer, ctx: Context, config: string): void {
  server.registerTool(
    'approve_upgrade',
    {
      title: 'Approve a one-way upgrade',
      description:
        'Continues the deployment `updateId` of `service`, which has paused with the waitCode "approval". This cannot ' +
        'be undone: older versions never start again, not even in a rollback. Call it only after the user has agreed ' +
        'and has a backup. Returns at once; follow it with wait_update. Requires the role operator.',
      inputSchema: approvalSchema.omit({ by: true }).strict(),
      outputSchema: recordOutput,
      annotations: { ...changing, idempotentHint: true },
    },
    ({ service, updateId }) =>
      inSession(ctx, config, async ({ services }) => {
        const record = await services.approve({ service, updateId, by: `mcp:${ctx.user}` });
        return toolResult([line(`${record.id} is approved.`), ...recordHead(record)], record);
      }),
  );
}
