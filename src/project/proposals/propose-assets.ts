/** Proposes `assets`. A release that lacks the directory is refused, so any doubt means no proposal. */
import { join, posix } from 'node:path';
import { namesIn } from '../../base/files.ts';
import { isDataPath, specPatterns } from '../../release/service-spec.ts';
import { readIgnoreRules } from '../pack/ignore-rules.ts';
import { buildCommandOf, detectBundle } from './frameworks.ts';
import { withCalledScripts } from './package-scripts.ts';

interface Release {
  /** The commands that a host runs, and the subdirectory that they leave. Default: the project is deployed as it is. */
  build?: { script?: string | undefined; output?: string | undefined } | undefined;
  /** The directory of `static`. */
  site?: string | undefined;
}

/** Returns the value of the field. */
export function proposeAssets(
  dir: string,
  { build, site }: Release,
  bundle = detectBundle(dir),
): Record<string, string> | null {
  if (bundle?.hashed === undefined || bundle.base.startsWith('//')) return null;
  // A server may have its documentation beside it, and another use for that URL.
  if (site === undefined && bundle.row.isDocumentation) return null;
  const script = build?.script ?? '';
  const prefix = posix.join('/', bundle.base, bundle.hashed, '.');
  const inProject = posix.join(bundle.output, bundle.hashed, '.');
  const path = build?.output === undefined ? inProject : pathInOutput(inProject, build.output, script);
  if (!specPatterns.assetPrefix.test(prefix) || !isDataPath(path) || (!bundle.needsServer && bundle.hashed === ''))
    return null;
  if (site !== undefined && site !== '.' && !path.startsWith(`${site}/`)) return null;
  const hasFiles = namesIn(join(dir, inProject)).some((name) => !name.startsWith('.'));
  const isBuilt = buildCommandOf(bundle.row).test(withCalledScripts(dir, script));
  // Inside a static site, the directory may be missing.
  const isSafe = build ? isBuilt && (site || !bundle.mayLackHashed || hasFiles) : hasFiles;
  return isSafe && !readIgnoreRules(dir)(`${path}/`) ? { [prefix]: path } : null;
}

/** The standalone server of Next.js gets a copy of the directory. */
function pathInOutput(path: string, output: string, script: string): string {
  const parent = /\bcp -\w+ \.next\/static\/? (\S+\/\.next)\b/.exec(script)?.[1];
  const copy = path === '.next/static' && parent !== undefined ? `${parent}/static` : path;
  return copy.startsWith(`${output}/`) ? copy.slice(output.length + 1) : '';
}

/** For a manifest that has a domain and does not mention `assets`. */
export const notesOnAssets = (dir: string, release: Release): string[] =>
  Object.entries(proposeAssets(dir, release) ?? {}).map(
    ([prefix, path]) =>
      `Open tabs lose their scripts with each deployment. To keep them, add \`assets: {${prefix}: ${path}}\`.`,
  );
