/** Lists the registry's packages in the lock files of npm, pnpm 9 and newer, Yarn 1 and 4, and Bun. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse, parseAllDocuments } from 'yaml';

/** Further fields of its package.json may be present. */
export interface NpmPackage {
  name: string;
  version: string;
  integrity?: string | undefined;
  os?: string | string[] | undefined;
  cpu?: string | string[] | undefined;
}

/** Returns nothing for a specifier without a version of the registry, such as `a@workspace:.`. */
function fromSpecifier(specifier: string, more: Partial<NpmPackage>): NpmPackage[] {
  const [, name, version] = /^(@?[^@]+)@(?:npm:)?(\d.*)$/.exec(specifier) ?? [];
  return name === undefined || version === undefined ? [] : [{ ...more, name, version }];
}

const readNpm = (text: string): NpmPackage[] =>
  Object.entries<Omit<NpmPackage, 'name'>>(JSON.parse(text).packages)
    .map(([path, locked]) => ({ name: path.split('node_modules/').at(-1) ?? '', ...locked }))
    .filter(({ integrity }) => integrity !== undefined);

/** pnpm 12 locks itself in a document of its own. */
const readPnpm = (text: string): NpmPackage[] =>
  parseAllDocuments(text)
    .flatMap((document) => Object.entries<{ resolution: object }>(document.toJS().packages ?? {}))
    .flatMap(([specifier, { resolution, ...more }]) => fromSpecifier(specifier, { ...resolution, ...more }));

const readYarn1 = (text: string): NpmPackage[] =>
  [...text.matchAll(/^ {2}version "(.+)"\n {2}resolved "\w+:\/\/[^/]+\/(.+)\/-\//gm)].map(
    ([, version = '', name = '']) => ({ name, version }),
  );

const readYarn4 = (text: string): NpmPackage[] =>
  Object.values<{ resolution?: string; conditions?: string }>(parse(text)).flatMap(
    ({ resolution = '', conditions = '' }) =>
      fromSpecifier(resolution, { os: /os=(\w+)/.exec(conditions)?.[1], cpu: /cpu=(\w+)/.exec(conditions)?.[1] }),
  );

/** The file is JSON with trailing commas, which YAML allows. */
const readBun = (text: string): NpmPackage[] =>
  Object.values<[string, string?, object?, string?]>(parse(text).packages).flatMap(([specifier, , more, integrity]) =>
    fromSpecifier(specifier, { ...more, integrity }),
  );

const readers: Record<string, (text: string) => NpmPackage[]> = {
  'package-lock.json': readNpm,
  'pnpm-lock.yaml': readPnpm,
  'yarn.lock': (text) => (text.includes('__metadata:') ? readYarn4(text) : readYarn1(text)),
  'bun.lock': readBun,
};

/** The result includes the packages for other platforms. */
export function lockedPackages(dir: string): NpmPackage[] {
  return Object.entries(readers).flatMap(([file, read]) =>
    existsSync(join(dir, file)) ? read(readFileSync(join(dir, file), 'utf8')) : [],
  );
}
