/** Reads the files that describe a service's release. Root does not trust them. It uses only Node.js builtins. */
import { constants, fstatSync, lstatSync, readSync } from 'node:fs';
import { join } from 'node:path';
import { errno } from '../base/files.ts';
import { openFile } from '../base/open-file.ts';
import { ClusterError } from '../errors.ts';
import { specBytesMax } from './service-spec.ts';
import { printable } from './tree-hash.js';

export const metadataDir = '.claudecluster';

export function invalid(seen: string, wanted = 'a release that `claudecluster deploy` packed'): ClusterError {
  const next = 'deploy it again, with the version of claudecluster that the hosts run';
  return new ClusterError('release-invalid', `invalid service release: ${seen}`, { seen, wanted, next });
}

/** Returns undefined if the file is missing. Errors never quote its content. */
export function readMetadata(dir: string, file: string): unknown {
  try {
    if (!lstatSync(join(dir, metadataDir)).isDirectory()) throw invalid(`${metadataDir} is not a directory`);
    using opened = openFile(join(dir, file), constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
    const stats = fstatSync(opened.fd);
    if (!stats.isFile() || stats.size > specBytesMax) throw invalid(`${file} is not a file of at most 64 KB`);
    const buffer = Buffer.alloc(stats.size);
    return JSON.parse(buffer.toString('utf8', 0, readSync(opened.fd, buffer, 0, buffer.length, 0)));
  } catch (thrown) {
    if (thrown instanceof ClusterError) throw thrown;
    if (errno(thrown) === 'ENOENT') return undefined;
    throw invalid(`cannot read ${file} (${errno(thrown) || 'malformed JSON'})`);
  }
}

export const invalidFieldIn = (file: string, field: string): ClusterError =>
  invalid(`${file} has an unknown or invalid field "${printable(Buffer.from(field.slice(0, 40)))}"`);
