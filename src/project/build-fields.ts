/**
 * The fields of a manifest that describe a build on a host (design/hosts.md). They are not part of the release's spec.
 */
import validRange from 'semver/ranges/valid.js';
import type { BuildRecipe } from '../ports/builds.ts';
import { isDataPath } from '../release/service-spec.ts';
import {
  anyText,
  described,
  type Field,
  inside,
  listOf,
  orEmpty,
  type Place,
  refuse,
  type ValueOf,
} from './field-types.ts';
import { duration, memorySize, variableName } from './manifest-values.ts';

/** `node` is what `runtime` says. Without it, the project's files name the version. */
export type BuildSettings = Omit<BuildRecipe, 'node'> & { node?: string | null };

const scriptLengthMax = 16 * 1024;
const secretsMax = 64;

const script: Field<string> = {
  schema: { type: ['string', 'array'], minLength: 1, minItems: 1, items: anyText.schema },
  read(value, at) {
    const example = 'a shell script such as `npm ci && npm run build`';
    const lines: unknown[] = [value].flat();
    if (!lines.every((line) => typeof line === 'string' && anyText.read(line, { ...at, problems: [] }) !== undefined))
      return refuse(
        value,
        at,
        `${example}; for several lines, or a line with ": ", write \`build: |\` and indent them`,
      );
    const text = lines.join('\n').trim();
    // Compose files name a directory or a Dockerfile here.
    if (/^(\.?\/?|(\.\/)?Dockerfile)$/.test(text)) return refuse(value, at, example);
    if (lines[1] === '-c' || (lines.length > 1 && lines.every((line) => /^[^\s/]+$/.test(String(line)))))
      return refuse(value, at, `${example}, not a list of arguments`);
    if (/(?! )[\p{Zs}\p{Cf}\u2018-\u201f]/u.test(text.replace(/"[^"]*"|'[^']*'|#.*/g, '')))
      return refuse(value, at, 'normal spaces and straight quotes: type the line again');
    if (text.length > scriptLengthMax)
      return refuse(value, at, `at most ${scriptLengthMax} characters; move the script to a file of the project`);
    return text;
  },
};

/** Reads a version of Node.js as nvm and npm do. Returns it as a recipe has it, or null if it is none. */
export function parseNodeVersion(written: string): string | null {
  const text = written.trim().toLowerCase().replace(/\s+/g, ' ');
  if (/^(node|stable|latest|current)$/.test(text)) return 'latest';
  if (/^lts([/-](\*|latest))?$/.test(text)) return 'lts/*';
  if (/^lts\/[a-z]{1,20}$/.test(text)) return text;
  const range = text.replace(/^v(?=\d)/, '');
  return /^[ -~]{1,200}$/.test(range) && validRange(range) !== null ? range : null;
}

/** Null stands for `none`. */
const runtime: Field<string | null> = {
  schema: { type: 'string', pattern: '^(none$|[Nn]ode)' },
  read(value, at) {
    const text = typeof value === 'string' ? value.trim() : '';
    if (text === 'none') return null;
    if (/^python/i.test(text)) {
      const remedy = 'run `python3 -m venv .venv` in `build`, and list python3-venv in `packages`';
      return refuse(value, at, `no \`runtime\` for Python, which is the hosts' own: ${remedy}`);
    }
    const version = parseNodeVersion(/^node(?:\.?js)?[\s@:-]*(.+)$/i.exec(text)?.[1] ?? '');
    const expected = 'Node.js and its version, such as `node 22`, or `none`; other runtimes belong in `packages`';
    return version ?? refuse(value, at, expected);
  },
};

const output: Field<string> = {
  schema: { type: 'string', pattern: '^[\\w.@+-][\\w.@+/-]*$' },
  read(value, at) {
    const path = typeof value === 'string' ? value.replace(/^\.\/|\/$/g, '') : value;
    if (value === '.' || value === './') return undefined;
    const expected = 'a directory inside the project, such as dist, with letters, digits and . _ @ + -';
    return isDataPath(path) ? path : refuse(value, at, expected);
  },
};

export const buildFields = {
  build: described('A shell script that a host runs on the source. Its result is the release.', script),
  buildOutput: described('The subdirectory that becomes the release. Default: the whole directory.', output),
  buildSecrets: described('The secrets that the build gets. Default: none.', orEmpty(listOf(variableName))),
  buildTimeout: described('The host ends the build after this time. Default: 30m.', duration([1_000, 6 * 3_600_000])),
  buildMemory: described("Memory of the build, such as 2G. Default: a share of the host's.", memorySize),
  runtime: described(
    'The Node.js of the build and the release, such as `node 22`, or `none`. Default: from .nvmrc, .node-version or engines.node.',
    runtime,
  ),
};

type BuildFields = { [Name in keyof typeof buildFields]?: ValueOf<(typeof buildFields)[Name]> };

/** Checks the fields against each other, and adds the defaults. `written` has all fields as typed. */
export function resolveBuild(fields: BuildFields, written: object, at: Place): BuildSettings | undefined {
  const { build, buildOutput, buildSecrets = [], buildTimeout = 30 * 60_000, buildMemory, runtime: node } = fields;
  if (buildSecrets.length > secretsMax) refuse(buildSecrets, inside(at, 'buildSecrets'), `at most ${secretsMax} names`);
  if (!('build' in written)) {
    for (const field of Object.keys(buildFields).filter((name) => name in fields)) {
      const expected = `the field \`build\` as well${field === 'runtime' ? ', because the build fetches Node.js' : ''}`;
      at.problems.push({ path: [...at.path, field], actual: 'a setting of a build', expected });
    }
  }
  if (build === undefined) return undefined;
  return {
    script: build,
    ...(buildOutput !== undefined && { output: buildOutput }),
    ...(node !== undefined && { node }),
    secrets: buildSecrets.toSorted(),
    timeoutMs: buildTimeout,
    ...(buildMemory !== undefined && { memoryBytes: buildMemory }),
  };
}
