/** The files of a release that no visitor may get. Packing lists them in the release, and hosts ask a new process for them. */
import type { PrivateFile, ServedSecret } from '../ports/smoke.ts';
import { metadataDir } from '../release/metadata.ts';

/** A release without such files lacks it. Nodes before 0.10.0 ignore it. */
export const privateFilesList = `${metadataDir}/private-files.json`;

/** Fits after the file's name. */
export function describeContent({ kind, secret }: Pick<PrivateFile, 'kind' | 'secret'>): string {
  const texts: Record<PrivateFile['kind'], string> = {
    env: 'has environment variables',
    git: 'opens the history of the project',
    key: 'has a private key',
    login: 'has passwords or tokens',
    settings: 'has passwords or tokens',
    'build-secret': `has the build's secret ${secret}`,
  };
  return `which ${texts[kind]}`;
}

export const adviseOnBuildSecret = (name = ''): string =>
  `keep ${name} out of the files for browsers; if its value is public, move it from \`buildSecrets\` to \`env\``;

/** Says how to stop serving a file. */
export function adviseOnServed(
  { page, path, kind, secret }: ServedSecret,
  { isImage, hasDomain }: { isImage: boolean; hasDomain: boolean },
): string {
  if (kind === 'build-secret') return adviseOnBuildSecret(secret);
  const name = kind === 'git' ? '.git' : path.slice(path.lastIndexOf('/') + 1);
  const line = isImage ? `\`**/${name}\` to .dockerignore and build again` : `\`${name}\` to .claudeclusterignore`;
  const remedy = `add the line ${line}, or serve a directory that has only public files`;
  const allow = hasDomain ? `list ${page} in \`smoke\`` : `write \`health: ${page}\``;
  return mayBePublic(kind) ? `${remedy}. If the file is meant for visitors, ${allow}` : remedy;
}

/** Some applications load their public settings from such a file. */
export const mayBePublic = (kind: PrivateFile['kind']): boolean => kind === 'env' || kind === 'settings';

export const describeServed = (served: ServedSecret): string =>
  `it serves secrets: GET ${served.page} got ${served.path}, ${describeContent(served)}`;
