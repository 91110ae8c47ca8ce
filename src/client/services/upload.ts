/** Packs an application and pushes it to the leader, for the CLI and MCP. */
import { ClusterError } from '../../errors.ts';
import type { PackedService, PackOptions } from '../../services/pack/pack.ts';
import type { Context } from '../context.ts';
import { type Meter, noMeter } from '../meter.ts';
import { pushToLeader } from '../push.ts';
import { clean } from '../render/text.ts';
import type { Session } from '../session.ts';

/** Throws ClusterError 'release-invalid' also for a missing or invalid manifest, which makes it a refusal. */
export async function packApplication(
  { cwd }: Pick<Context, 'cwd'>,
  request: Omit<PackOptions, 'cwd' | 'env' | 'onProgress'>,
  meter = noMeter,
): Promise<PackedService> {
  const step = { verb: 'packing', subject: request.path === '.' ? '' : request.path };
  const { packService } = await import('../../services/pack/pack.ts');
  try {
    return await meter.during(step, (onProgress) => packService({ ...request, cwd, onProgress }));
  } catch (error) {
    if (!(error instanceof ClusterError) || (error.code !== 'config' && error.code !== 'not-found')) throw error;
    throw new ClusterError('release-invalid', error.message, error.detail, error);
  }
}

/** Returns the bytes transferred. Throws ClusterError 'denied', 'transfer-failed', … No service is changed. */
export function pushApplication(
  ctx: Pick<Context, 'clock'>,
  session: Session,
  { source, spec, version }: PackedService,
  report: (text: string) => Promise<void>,
  meter: Meter,
): Promise<number> {
  return pushToLeader(ctx, session, report, {
    name: clean(`${spec.name} ${version.version}`),
    send: (leader) =>
      meter.during(
        { verb: 'uploading', subject: `to ${leader.nodeId}`, afterwards: 'verifying' },
        async (onProgress) => (await session.upload(leader, spec.name, source, onProgress)).bytesTransferred,
      ),
  });
}

/** Packs and pushes without a question in between. Throws like both steps. */
export async function uploadService(
  ctx: Pick<Context, 'cwd' | 'clock'>,
  session: Session,
  request: Pick<PackOptions, 'path' | 'version' | 'manifest' | 'environment'>,
  report: (text: string) => Promise<void>,
  meter = noMeter,
): Promise<{ service: string; buildHash: string; bytesTransferred: number; notes: string[] }> {
  await report(`packing ${clean(request.path)}`);
  const packed = await packApplication(ctx, { ...request, nodes: await session.control.targets() }, meter);
  try {
    for (const note of packed.secretNotes) await report(note);
    const bytesTransferred = await pushApplication(ctx, session, packed, report, meter);
    return { service: packed.spec.name, buildHash: packed.version.buildHash, bytesTransferred, notes: packed.notes };
  } finally {
    await packed.done();
  }
}
