/** The last step of packing: it turns a draft into a list with a spec, a stamp and a hash. */
import { ClusterError } from '../../errors.ts';
import type { VersionInfo } from '../../ports/release-info.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { storedBytes } from '../../release/hard-links.ts';
import type { ListEntry, ReleaseSource } from '../../release/list.ts';
import { invalidSpecField, specBytesMax } from '../../release/service-spec.ts';
import { serviceStamp, specFile } from '../../release/service-tree.ts';
import { manifestName } from '../manifest/manifest.ts';
import { addEntry, type Draft, fileInMemory, finishDraft } from './draft.ts';

export interface Stamped {
  /** It refers to the project's files, so the sender must check what it reads against the list. */
  source: ReleaseSource;
  version: VersionInfo;
  spec: ServiceSpec;
  sizeBytes: number;
}

export const jsonFile = (value: unknown): Buffer => Buffer.from(`${JSON.stringify(value)}\n`);

/**
 * Adds the spec and the stamp. Throws ClusterError 'release-invalid' if a host would refuse the result.
 * @param others as in `finishDraft`
 */
export function stampDraft(draft: Draft, spec: ServiceSpec, gitCommit: string, others?: ListEntry[]): Stamped {
  const content = jsonFile(spec);
  const field = invalidSpecField(JSON.parse(content.toString()));
  if (content.length > specBytesMax || field !== null) {
    throw new ClusterError('release-invalid', `hosts cannot read this ${manifestName}`, {
      seen: field === null ? `${content.length} bytes as JSON` : `too many or invalid values in \`${field}\``,
      wanted: `valid fields of at most ${specBytesMax} bytes in all`,
      next: 'shorten it, for example by moving long values to files or secrets',
    });
  }
  addEntry(draft, fileInMemory(specFile, content));
  const builtAt = new Date().toISOString();
  const stampOf = (buildHash: string): VersionInfo =>
    serviceStamp({ buildHash, version: spec.version, gitCommit }, builtAt);
  const source = finishDraft(draft, (hash) => jsonFile(stampOf(hash)), others);
  return { source, version: stampOf(source.list.hash), spec, sizeBytes: storedBytes(source.list) };
}
