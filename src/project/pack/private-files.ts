/** Finds the files of a release that no visitor may get, and lists them in it for the hosts (design/traffic.md). */
import { readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { decodeText } from '../../base/user-text.ts';
import { ClusterError } from '../../errors.ts';
import type { PrivateFile } from '../../ports/smoke.ts';
import { specBytesMax } from '../../release/service-spec.ts';
import { inSlices } from '../../release/tree-hash.js';
import { nodeDirectory } from '../../services/build-protocol.ts';
import { adviseOnBuildSecret, describeContent, privateFilesList } from '../../services/private-files.ts';
import { startDirectory } from '../../services/spec.ts';
import { visible } from '../manifest/field-types.ts';
import type { Manifest } from '../manifest/manifest.ts';
import { servedDirectories } from '../manifest/site-fields.ts';
import { addEntry, type Draft, fileInMemory, isListed } from './draft.ts';
import { ignoreFile, patternFor } from './ignore-rules.ts';
import { containsKey } from './published-keys.ts';
import { hasPrivateName, inPackage, isNamedLikeSecret, isSearched, npmLogin } from './secrets.ts';
import { isBelow, isPublic, pathFrom } from './served-files.ts';
import { jsonFile } from './stamp.ts';

const assignment = /^[ \t]*(export[ \t]+)?[\w.-]+[ \t]*=[ \t]*\S/m;
/** The translations of a page about credentials have such names too, but words as their values. */
const password =
  /(token|passw(or)?d|pass\b|secret|key)[\w-]*["']?[ \t]*[:=][ \t]*["']?(?=[^\s"']*[\d_+/=-])[^\s"'{$]{6,}["']?[ \t]*([,}]|\r?$)/im;

/**
 * Returns undefined for an ordinary file. If you change the result, raise `format` in image/index-cache.ts.
 * @param content null if the file is too large for the search
 * @param mayHaveKey the result of a quick test for a key
 */
export function privateKindOf(
  path: string,
  content: Buffer | null,
  mayHaveKey: boolean,
): PrivateFile['kind'] | undefined {
  if (content?.length === 0) return undefined;
  if (mayHaveKey && content !== null && containsKey((length) => content.subarray(0, length), content.length))
    return 'key';
  if (!hasPrivateName(path)) return undefined;
  const name = posix.basename(path);
  const text = content === null ? null : decodeText(content);
  if (posix.basename(posix.dirname(path)) === '.git') return 'git';
  if (name === '.npmrc') return npmLogin.test(text ?? '') ? 'login' : undefined;
  // Babylon.js calls its textures .env.
  if (name.startsWith('.env')) return text === null || assignment.test(text) ? 'env' : undefined;
  if (name.endsWith('.env')) return text !== null && !text.includes('\0') && assignment.test(text) ? 'env' : undefined;
  if (/\.(json|ya?ml|toml)$/.test(name)) return password.test(text ?? '') ? 'settings' : undefined;
  // Certificates and public keys have these extensions too.
  return !isNamedLikeSecret(path) && /\.(key|der|ppk|gpg|asc|pem)$/.test(name) ? undefined : 'login';
}

const searchedBytesMax = 16 * 1024 ** 2;
const dependencies = /(^|\/)(node_modules|site-packages)\//;

/**
 * The files must be hashed. It does not read installed packages. Throws errno errors.
 * @param buildSecrets values by their names
 */
export const findPrivateFiles = (draft: Draft, buildSecrets: Map<string, string>): Promise<PrivateFile[]> =>
  inSlices(searchInSteps(draft, buildSecrets));

function* searchInSteps({ root, entries }: Draft, buildSecrets: Map<string, string>): Generator<void, PrivateFile[]> {
  const found: PrivateFile[] = [];
  for (const entry of entries.values()) {
    if (!isListed(entry)) continue;
    const { path, sizeBytes, digest, traits } = entry;
    const isSuspect = traits?.hasKey || hasPrivateName(path);
    const mayHaveSecret = buildSecrets.size > 0 && sizeBytes <= searchedBytesMax && !dependencies.test(path);
    if (!(isSuspect || mayHaveSecret) || isBelow(nodeDirectory, path)) continue;
    const isSmall = isSearched(path, sizeBytes);
    const content = isSmall || mayHaveSecret ? readFileSync(join(root, path)) : null;
    const [secret] = [...buildSecrets].find(([, value]) => content?.includes(value)) ?? [];
    const kind = isSuspect && !inPackage.test(path) ? privateKindOf(path, isSmall ? content : null, true) : undefined;
    if (secret !== undefined) found.push({ path, kind: 'build-secret', secret, digest });
    else if (kind !== undefined) found.push({ path, kind, digest });
    yield;
  }
  return found;
}

/**
 * Packing knows what `static` and `assets` serve, so no host needs to ask. Throws ClusterError 'release-invalid'.
 * @param isIncluded whether a line of .claudeclusterignore asks for a file
 */
export function refusePublished(files: PrivateFile[], manifest: Manifest, isIncluded: (path: string) => boolean): void {
  const start = startDirectory(manifest);
  for (const { field, dir } of servedDirectories(manifest)) {
    const top = posix.join(start, dir);
    for (const file of files) {
      const path = pathFrom(start, file.path);
      // A name such as secrets.json proves too little in a directory that is meant for visitors.
      if (!isBelow(top, file.path) || !isPublic(pathFrom(top, file.path)) || file.kind === 'settings') continue;
      if (file.kind === 'env' && isIncluded(path)) continue;
      const pattern = visible(patternFor(path), 400);
      const orPublish = file.kind === 'env' ? `, or \`!${pattern}\` if the file is meant for visitors` : '';
      throw new ClusterError(
        'release-invalid',
        `${field[0]}: visitors could download ${visible(path, 200)}, ${describeContent(file)}`,
        {
          next:
            file.kind === 'build-secret'
              ? adviseOnBuildSecret(file.secret)
              : `add the line \`${pattern}\` to ${ignoreFile}${orPublish}`,
        },
      );
    }
  }
}

const usualRoots = /(^|\/)(public|static|assets|client|www|html|htdocs|wwwroot)\//;

/** A host asks only for so many pages, so the files that a server is most likely to publish come first. */
export function listPrivateFiles(draft: Draft, files: PrivateFile[]): void {
  const rankOf = ({ path, kind }: PrivateFile): number =>
    (kind === 'env' || kind === 'git' ? 0 : 1_000) + (usualRoots.test(path) ? 0 : 100) + path.split('/').length;
  const listed: PrivateFile[] = [];
  let bytes = jsonFile([]).length;
  for (const file of files.toSorted((one, two) => rankOf(one) - rankOf(two) || (one.path < two.path ? -1 : 1))) {
    bytes += jsonFile(file).length;
    if (bytes > specBytesMax) break;
    listed.push(file);
  }
  if (listed.length > 0) addEntry(draft, fileInMemory(privateFilesList, jsonFile(listed)));
}
