/** Merges a section of `environments` over the other fields of a manifest, before either is validated. */

import { nearest } from '../../base/nearest.ts';
import { isServiceName } from '../../base/service-names.ts';
import { isRecord } from '../../base/strict-fields.ts';
import { ClusterError } from '../../errors.ts';
import { fieldsWith } from '../../release/field-traits.ts';
import { buildFields } from './build-fields.ts';
import { inside, namesText, type Place, type Problem, refuse, visible } from './field-types.ts';
import { imagesToMerge } from './image-field.ts';
import { isYes } from './part-fields.ts';
import { normalPrefix } from './site-fields.ts';

type Written = Record<string, unknown>;

export const environmentPattern = /^[a-z0-9]([a-z0-9-]*[a-z0-9])?$/;
export const environmentRule =
  'the name of an environment such as staging: lower-case letters, digits and inner hyphens';

/** The result may be too long for a service. */
export const serviceIn = (name: string, environment: string | undefined): string =>
  environment === undefined ? name : `${name}-${environment}`;

/**
 * Returns the fields of the environment's service.
 * @param at the place of the section
 */
export function applyEnvironment(base: Written, section: Written, at: Place): Written {
  const [inherited, changes, own]: [Written, Written, Written] = [{ ...base }, { ...section }, {}];
  for (const field of fieldsWith('inherited', 'never')) {
    if (section[field]) own[field] = section[field];
    delete inherited[field];
    delete changes[field];
  }
  if (section.domain && !('internal' in section)) delete inherited.internal;
  // `public` is a statement about the names beside it, and an environment has others.
  if ((!section.domain || base.access === 'public') && section.access !== null) delete inherited.access;
  if (!section.domain && !isYes({ ...inherited, ...section }.internal))
    for (const field of fieldsWith('inherited', 'with domain')) if (section[field] !== null) delete inherited[field];
  // `build: null` removes `install` too, even if that stands alone.
  if (section.build === null && 'install' in base) inherited.build ??= '';
  const merged = { ...mergeMapping(inherited, changes, at), ...own };
  // An environment that removes a script does not inherit its settings.
  const hasNoBuild = section.build === null || (section.install === null && !('build' in merged));
  for (const field of hasNoBuild ? Object.keys(buildFields) : section.install === null ? ['installFiles'] : [])
    if (!(field in section)) delete merged[field];
  if (!isServiceName(base.name)) return merged;
  const name = serviceIn(base.name, String(at.path.at(-1)));
  if (isServiceName(name)) return { ...merged, name };
  refuse(name, at, 'a service name of at most 27 characters; shorten `name` or the name of the environment');
  return merged;
}

function mergeMapping(base: Written, changes: Written, at: Place): Written {
  const merged = new Map(Object.entries(base));
  for (const [key, change] of Object.entries(changes)) {
    const place = inside(at, key);
    if (change !== null) merged.set(key, mergeValue(merged.get(key), change, place));
    else if (!merged.delete(key)) {
      // After a typing error, the environment would run the job that it was meant to leave out.
      const close = nearest(key, Object.keys(base));
      const expected = `\`null\` only for an entry that the manifest has${close ? `: did you mean ${visible(close)}?` : ''}`;
      at.problems.push({ path: place.path, actual: 'nothing to remove', expected });
    }
  }
  return Object.fromEntries(merged);
}

const byPrefix = (assets: Written): Written =>
  Object.fromEntries(Object.entries(assets).map(([prefix, dir]) => [normalPrefix(prefix), dir]));

function mergeValue(base: unknown, change: unknown, at: Place): unknown {
  // The path inside the section, with * for the name of a process.
  const field = at.path
    .slice(2)
    .join('/')
    .replace(/^processes\/[^/]+/, 'processes/*');
  const own = field.replace('processes/*/', '');
  // A list or mapping whose lines are all commented out changes nothing.
  const isList = [...fieldsWith('inherited', 'as list'), 'image/hostPorts'].some((list) => list === own);
  if (change === '' && (isList || (isRecord(base) && !own.startsWith('env/')))) return base ?? '';
  // `static: dist` is short for `static: {dir: dist}`.
  if (field === 'static' && isRecord(base) && typeof change === 'string') return { ...base, dir: change };
  if (field === 'image' && (typeof change === 'string' || isRecord(change)))
    return mergeMapping(...imagesToMerge(base, change), at);
  // `hosts` is a list, even if its only entry is written without brackets.
  if (!isRecord(change) || isList) return change;
  if (own === 'health') {
    const check = typeof base === 'string' ? { path: base } : isRecord(base) ? base : {};
    return mergeMapping('exec' in check === 'exec' in change ? check : {}, change, at);
  }
  if (field === 'static' && typeof base === 'string') return mergeMapping({ dir: base }, change, at);
  if ((field === 'assets' || field === 'routes') && isRecord(base))
    return mergeMapping(byPrefix(base), byPrefix(change), at);
  const isCommand = field === 'processes/*' && base !== undefined;
  return mergeMapping(isRecord(base) ? base : isCommand ? { run: base } : {}, change, at);
}

/** How many steps of the path exist in the value. */
function depthIn(value: unknown, [step, ...rest]: Problem['path']): number {
  if (step === undefined || typeof value !== 'object' || value === null || !Object.hasOwn(value, step)) return 0;
  return 1 + depthIn(Reflect.get(value, step), rest);
}

/** Moves a problem of the merged fields to the section, unless its value is inherited. */
export function locateProblem(problem: Problem, base: Written, section: Written, at: Place): Problem {
  if (depthIn(section, problem.path) >= depthIn(base, problem.path))
    return { ...problem, path: [...at.path, ...problem.path] };
  return { ...problem, actual: `${problem.actual} in the environment ${at.path.at(-1)}` };
}

/** Throws ClusterError 'usage' if an environment is given and is not one of `known`. */
export function checkEnvironment(environment: string | undefined, known: string[], file: string): void {
  if (environment === undefined || known.includes(environment)) return;
  const close = nearest(environment, known) ?? known.find((name) => environment !== '' && name.startsWith(environment));
  const add = 'add a section with that name to `environments`';
  const remedy = /^(prod|production|live)$/.test(environment) ? `for the service itself, omit --env; or ${add}` : add;
  const names = known.map((name) => visible(name));
  throw new ClusterError('usage', `${file} has no environment "${visible(environment)}"`, {
    ...(known.length > 0 && {
      seen: `${known.length === 1 ? 'the environment' : 'the environments'} ${namesText(names)}`,
    }),
    next: close ? `did you mean --env ${visible(close)}?` : remedy,
  });
}
