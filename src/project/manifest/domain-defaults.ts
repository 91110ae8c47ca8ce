/**
 * The defaults of a service behind the proxy. The client writes them into the release, so a release that an earlier
 * client has packed keeps its meaning.
 */
import type { ManifestFields } from './manifest-fields.ts';

/** A soak sees too few requests on a quiet site. */
const defaultWatchMs = 600_000;

/**
 * Without a database server, the application probably keeps its state in `data`. If it holds a file in memory and
 * writes it back, the new process overwrites what the old one has stored since.
 */
const keepsStateInFiles = ({ data = [], database }: ManifestFields): boolean =>
  data.length > 0 && database === undefined;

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
