/**
 * The defaults of a service behind the proxy. The client writes them into the release, so a release that an earlier
 * client has packed keeps its meaning.
 */
import { namesStateDirectory } from '../../services/manifest-variables.ts';
import type { ManifestFields } from './manifest-fields.ts';

/** A soak sees too few requests on a quiet site. */
const defaultWatchMs = 600_000;

/**
 * Without a database server, the application probably keeps its state in `data` or the state directory. If it
 * holds a file in memory and writes it back, the new process overwrites what the old one has stored since.
 */
function keepsStateInFiles({ data = [], database, run, env, processes }: ManifestFields): boolean {
  if (database !== undefined) return false;
  const { web } = processes ?? {};
  return data.length > 0 || namesStateDirectory(web?.run ?? run, { ...env?.expand, ...web?.env?.expand });
}

/** @param fields with the `domain` that stands for `internal` */
export function withDomainDefaults(fields: ManifestFields): ManifestFields {
  if (fields.domain === undefined) return fields;
  const couldOverlap = fields.port === undefined && fields.quorum === undefined;
  return {
    ...fields,
    watch: fields.watch ?? defaultWatchMs,
    ...(couldOverlap && keepsStateInFiles(fields) && { overlap: fields.overlap ?? false }),
  };
}
