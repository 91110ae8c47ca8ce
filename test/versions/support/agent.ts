/** Calls the MCP server of one build over stdio with the SDK's client, as an AI agent would. */
import { Client, type Progress } from '@modelcontextprotocol/client';
import { StdioClientTransport } from '@modelcontextprotocol/client/stdio';
import { expect } from 'vitest';
import type { ClusterStatus } from '../../../src/cluster/control/status.ts';
import type { UpdateRecord } from '../../../src/cluster/update/record.ts';
import type { UpdatePlan } from '../../../src/cluster/update/request.ts';

export interface Agent {
  /** The progress messages of all calls so far. */
  progress: string[];
  /** Calls a tool and expects no error. Returns its structured result. */
  call<T>(name: string, input?: Record<string, unknown>): Promise<T>;
  status(): Promise<ClusterStatus>;
  record(updateId: string): Promise<UpdateRecord>;
  plan(release: string): Promise<UpdatePlan>;
  /** Runs a plan and expects the outcome `committed`. Returns the update's id. */
  update(release: string): Promise<string>;
  close(): Promise<void>;
}

/** @param bundle the index.js of the build that provides the server */
export const startAgent = (bundle: string, config: string): Promise<Agent> =>
  connectAgent([process.execPath, bundle, 'mcp'], { CLAUDECLUSTER_CONFIG: config });

/** Starts the server with this command line. */
export async function connectAgent([command, ...args]: [string, ...string[]], variables = {}): Promise<Agent> {
  const client = new Client({ name: 'versions', version: '1' });
  const env = { PATH: process.env.PATH ?? '', ...variables };
  await client.connect(new StdioClientTransport({ command, args, env }));

  const progress: string[] = [];
  const onprogress = ({ message = '' }: Progress): void => void progress.push(message);
  const call = async <T>(name: string, input: Record<string, unknown> = {}): Promise<T> => {
    const options = { onprogress, resetTimeoutOnProgress: true };
    const result = await client.callTool({ name, arguments: input }, options);
    expect(result.isError, JSON.stringify(result.content)).toBeFalsy();
    return result.structuredContent as T;
  };
  const plan = async (release: string): Promise<UpdatePlan> =>
    (await call<{ plan: UpdatePlan }>('initiate_rolling_update', { dryRun: true, release })).plan;

  return {
    progress,
    call,
    status: () => call('cluster_status'),
    record: (updateId) => call('get_update', { updateId }),
    plan,
    update: async (release) => {
      const { planHash } = await plan(release);
      const ended = await call<{ outcome: string; updateId: string }>('initiate_rolling_update', {
        release,
        plan: planHash,
      });
      expect(ended.outcome).toBe('committed');
      return ended.updateId;
    },
    close: () => client.close(),
  };
}
