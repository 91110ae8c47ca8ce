/** Packs an application and pushes it to the leader, for the CLI and MCP. */
import { ClusterError } from '../../errors.ts';
import type { PackedService } from '../../services/pack/pack.ts';
import type { Context } from '../context.ts';
import { clean } from '../render/text.ts';
import type { Session } from '../session.ts';
import { pushToLeader } from '../update-flow.ts';

export interface Uploaded {
  service: string;
  buildHash: string;
  bytesTransferred: number;
  /** Warnings about the manifest or the files. */
  notes: string[];
}

export interface UploadRequest {
  /** A directory or an archive with a manifest, relative to the working directory. */
  path: string;
  /** Default: from package.json or git. */
  version?: string | undefined;
  /** A proposed manifest that was not saved. Default: the manifest in `path`. */
  manifestText?: string | undefined;
  /** Receives the name from the manifest, before the push. */
  onPacked?(service: string): void;
}

/** Throws ClusterError 'release-invalid' also for a missing or invalid manifest, which makes it a refusal. */
export async function packApplication(
  { cwd }: Pick<Context, 'cwd'>,
  { path, version, manifestText }: UploadRequest,
): Promise<PackedService> {
  const { packService } = await import('../../services/pack/pack.ts');
  const given = {
    ...(version === undefined ? {} : { version }),
    ...(manifestText === undefined ? {} : { manifestText }),
  };
  try {
    return await packService({ path, cwd, ...given });
  } catch (error) {
    if (!(error instanceof ClusterError) || (error.code !== 'config' && error.code !== 'not-found')) throw error;
    throw new ClusterError('release-invalid', error.message, error.detail, error);
  }
}

/** Throws ClusterError 'release-invalid', 'denied', 'transfer-failed', … No service is changed. */
export async function uploadService(
  ctx: Pick<Context, 'cwd' | 'clock'>,
  session: Session,
  request: UploadRequest,
  report: (text: string) => Promise<void>,
): Promise<Uploaded> {
  await report(`packing ${clean(request.path)}`);
  const packed = await packApplication(ctx, request);
  try {
    const service = packed.spec.name;
    const { buildHash } = packed.version;
    request.onPacked?.(service);
    const bytesTransferred = await pushToLeader(ctx, session, report, {
      name: clean(`${service} ${packed.version.version}`),
      send: async (leader) => (await session.push(leader, packed.dir, buildHash, service)).bytesTransferred,
    });
    return { service, buildHash, bytesTransferred, notes: packed.notes };
  } finally {
    await packed.done();
  }
}
