/** Packs an application and pushes it to the leader, for the CLI and MCP. */
import { ClusterError } from '../../errors.ts';
import type { PackedService, PackOptions } from '../../services/pack/pack.ts';
import type { Context } from '../context.ts';
import { clean } from '../render/text.ts';
import type { Session } from '../session.ts';
import { pushToLeader } from '../update-flow.ts';

/** Throws ClusterError 'release-invalid' also for a missing or invalid manifest, which makes it a refusal. */
export async function packApplication(
  { cwd }: Pick<Context, 'cwd'>,
  request: Omit<PackOptions, 'cwd' | 'env'>,
): Promise<PackedService> {
  const { packService } = await import('../../services/pack/pack.ts');
  try {
    return await packService({ ...request, cwd });
  } catch (error) {
    if (!(error instanceof ClusterError) || (error.code !== 'config' && error.code !== 'not-found')) throw error;
    throw new ClusterError('release-invalid', error.message, error.detail, error);
  }
}

/** Returns the bytes transferred. Throws ClusterError 'denied', 'transfer-failed', … No service is changed. */
export function pushApplication(
  ctx: Pick<Context, 'clock'>,
  session: Session,
  { dir, spec, version }: PackedService,
  report: (text: string) => Promise<void>,
): Promise<number> {
  return pushToLeader(ctx, session, report, {
    name: clean(`${spec.name} ${version.version}`),
    send: async (leader) => (await session.push(leader, dir, version.buildHash, spec.name)).bytesTransferred,
  });
}

/** Packs and pushes without a question in between. Throws like both steps. */
export async function uploadService(
  ctx: Pick<Context, 'cwd' | 'clock'>,
  session: Session,
  request: Pick<PackOptions, 'path' | 'version' | 'manifest'>,
  report: (text: string) => Promise<void>,
): Promise<{ service: string; buildHash: string; bytesTransferred: number; notes: string[] }> {
  await report(`packing ${clean(request.path)}`);
  const packed = await packApplication(ctx, { ...request, nodes: await session.control.targets() });
  try {
    for (const note of packed.secretNotes) await report(note);
    const bytesTransferred = await pushApplication(ctx, session, packed, report);
    return { service: packed.spec.name, buildHash: packed.version.buildHash, bytesTransferred, notes: packed.notes };
  } finally {
    await packed.done();
  }
}
