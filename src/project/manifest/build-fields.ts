/**
 * The fields of a manifest that describe a build on a host (design/hosts.md). They are not part of the release's spec.
 */
import { posix } from 'node:path';
import validRange from 'semver/ranges/valid.js';
import type { BuildRecipe } from '../../ports/builds.ts';
import { isDataPath } from '../../release/service-spec.ts';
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
const listLengthMax = 64;

const script = (field: string, command: string): Field<string> => ({
  schema: { type: ['string', 'array'], minLength: 1, minItems: 1, items: anyText.schema },
  read(value, at) {
    const example = `a shell script such as \`${command}\``;
    const lines: unknown[] = [value].flat();
    if (!lines.every((line) => typeof line === 'string' && anyText.read(line, { ...at, problems: [] }) !== undefined))
      return refuse(
        value,
        at,
        `${example}; for several lines, or a line with ": ", write \`${field}: |\` and indent them`,
      );
    const text = lines.join('\n').trim();
    // Compose files name a directory or a Dockerfile here.
    if (/^(\.?\/?|(\.\/)?Dockerfile)$/.test(text))
      return refuse(value, at, `${example}; for a Dockerfile, write \`image: {dockerfile: Dockerfile}\` instead`);
    if (lines[1] === '-c' || (lines.length > 1 && lines.every((line) => /^[^\s/]+$/.test(String(line)))))
      return refuse(value, at, `${example}, not a list of arguments`);
    if (/(?! )[\p{Zs}\p{Cf}\u2018-\u201f]/u.test(text.replace(/"[^"]*"|'[^']*'|#.*/g, '')))
      return refuse(value, at, 'normal spaces and straight quotes: type the line again');
    if (text.length > scriptLengthMax)
      return refuse(value, at, `at most ${scriptLengthMax} characters; move the script to a file of the project`);
    return text;
  },
});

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
      const remedy = 'run `python3 -m venv .venv` in `install`, and list python3-venv in `packages`';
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

/** In a workspace, it may begin with `..`. Packing checks that the source has it. */
const installFile: Field<string> = {
  schema: { type: 'string', minLength: 1, maxLength: 255 },
  read(value, at) {
    const isPath = typeof value === 'string' && /^(?!\/)[^*?\\\p{Cc}]+$/u.test(value) && value.length <= 255;
    const path = isPath ? posix.normalize(value).replace(/\/$/, '') : '.';
    const expected = 'a file or a directory inside the project, such as scripts/setup.js, without wildcards';
    return /(^|\/)\.\.?$/.test(path) ? refuse(value, at, expected) : path;
  },
};

export const buildFields = {
  install: described(
    'A shell script that installs dependencies before `build`. It sees only the files of package managers, and runs when they change.',
    script('install', 'npm ci'),
  ),
  installFiles: described(
    'Further files and directories that `install` sees. Default: none.',
    orEmpty(listOf(installFile)),
  ),
  build: described(
    'A shell script that a host runs on the source. Its result is the release.',
    script('build', 'npm run build'),
  ),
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

export type BuildLimits = Pick<BuildRecipe, 'timeoutMs' | 'memoryBytes'>;

export const buildLimitsOf = ({ buildTimeout = 30 * 60_000, buildMemory }: BuildFields): BuildLimits => ({
  timeoutMs: buildTimeout,
  ...(buildMemory !== undefined && { memoryBytes: buildMemory }),
});

/** Checks the fields against each other, and adds the defaults. `written` has all fields as typed. */
export function resolveBuild(fields: BuildFields, written: object, at: Place): BuildSettings | undefined {
  const { build, buildOutput, buildSecrets = [], runtime: node } = fields;
  const { install, installFiles = [] } = fields;
  for (const [field, list] of Object.entries({ buildSecrets, installFiles }))
    if (list.length > listLengthMax) refuse(list, inside(at, field), `at most ${listLengthMax} names`);
  for (const field of Object.keys(buildFields).filter((name) => name in fields)) {
    const needed = field === 'installFiles' ? ['install'] : ['install', 'build'];
    if (needed.some((name) => name in written)) continue;
    const expected = `the field \`${needed.join('` or `')}\` as well${field === 'runtime' ? ', because the build fetches Node.js' : ''}`;
    at.problems.push({ path: [...at.path, field], actual: 'a setting of a build', expected });
  }
  if (install === undefined && build === undefined) return undefined;
  const scripts = {
    ...(install !== undefined && { install: { script: install, inputs: installFiles.toSorted() } }),
    ...(build !== undefined && { script: build }),
  };
  return {
    ...scripts,
    ...(buildOutput !== undefined && { output: buildOutput }),
    ...(node !== undefined && { node }),
    secrets: buildSecrets.toSorted(),
    ...buildLimitsOf(fields),
  };
}
