/** Replacements in src/ that cache results. They speed up the simulation without changing its traces. */
import type { Replacement } from './replacement.ts';

/**
 * Caches a function that depends only on the disk below `base`. Each version has its own cache. The result is frozen.
 */
function ofDisk(file: string, name: string, type: string): Replacement {
  const head = (as: string): string => `function ${as}(base: string): ${type} {`;
  return {
    file,
    old: `export ${head(name)}`,
    new: `const ${name}Here = \`${name} of \${globalThis.simVersion.name}\`;
export ${head(name)}
  return globalThis.simOfDisk(base, ${name}Here, ${name}Uncached) as ${type};
}
${head(`${name}Uncached`)}`,
  };
}

/**
 * Caches results, and skips serialising and validating records that this code wrote. A test compares the traces with
 * those of an `exact` bundle. Every occurrence is replaced. Bundling fails if a text is missing, except in the previous
 * release.
 */
export const quicker: Replacement[] = [
  {
    file: 'src/base/paths.ts',
    old: 'export function nodePaths(base: string): NodePaths {',
    new: `const known = new Map<string, NodePaths>();
export function nodePaths(base: string): NodePaths {
  const paths = known.get(base) ?? makePaths(base);
  known.set(base, paths);
  return paths;
}
function makePaths(base: string): NodePaths {`,
  },
  {
    file: 'src/rollout/journal/stored-record.ts',
    old: `parse<R>(record, text, "the update's record")`,
    new: 'globalThis.simValue(text)',
    passesValues: true,
  },
  {
    file: 'src/rollout/journal/stored-record.ts',
    old: `parse<E>(event, text, 'an event of the update')`,
    new: 'globalThis.simValue(text)',
    passesValues: true,
  },
  {
    file: 'src/rollout/journal/stored-record.ts',
    old: `parse<Rollout | Head>(running, text, "the update's record")`,
    new: 'globalThis.simValue(text)',
    passesValues: true,
  },
  {
    file: 'src/rollout/journal/stored-record.ts',
    old: `parse<NodeTasks>(nodeTasks, text, "a node's task list")`,
    new: 'globalThis.simValue(text) as NodeTasks',
    passesValues: true,
  },
  ...(
    [
      ['src/rollout/journal/stored-record.ts', 'head'],
      ['src/rollout/journal/stored-record.ts', 'tasks'],
      ['src/rollout/journal/write-queue.ts', 'record'],
      ['src/rollout/journal/write-queue.ts', 'event'],
    ] as const
  ).map(([file, name]) => ({
    file,
    old: `JSON.stringify(${name})`,
    new: `globalThis.simText(${name})`,
    passesValues: true as const,
  })),
  {
    file: 'src/base/parse-as.ts',
    old: 'export function parseAs<T>(text: string, schema: z.ZodType<T>): { value: T } | { problem: string } {',
    new: `const known = new Map<string, unknown>();
export function parseAs<T>(text: string, schema: z.ZodType<T>): { value: T } | { problem: string } {
  if (!text.startsWith('{"node":')) return parseUncached(text, schema);
  const found = known.get(text) ?? parseUncached(text, schema);
  if (known.size > 200) known.clear();
  known.set(text, found);
  return found as { value: T };
}
function parseUncached<T>(text: string, schema: z.ZodType<T>): { value: T } | { problem: string } {`,
  },
  { file: 'src/base/parse-as.ts', old: 'JSON.parse(text)', new: 'globalThis.simValue(text)', passesValues: true },
  {
    file: 'src/base/strict-fields.ts',
    old: 'export function fieldsOf(text: string): Fields | null {',
    new: `const knownFields = new Map<string, Fields | null>();
export function fieldsOf(text: string): Fields | null {
  let found = knownFields.get(text);
  if (found === undefined) {
    found = fieldsUncached(text);
    if (found !== null) Object.freeze(found);
    if (knownFields.size > 200) knownFields.clear();
    knownFields.set(text, found);
  }
  return found;
}
function fieldsUncached(text: string): Fields | null {`,
  },
  ...['Trial', 'Progress', 'Marker'].map((what) => {
    const type = { Trial: 'Trial', Progress: 'TrialProgress', Marker: 'HealthyMarker' }[what];
    const head = (name: string): string => `export function ${name}(text: string): ${type} | null {`;
    return {
      file: 'src/guard/trial/trial-file.ts',
      old: head(`parse${what}`),
      new: `const known${what} = new Map<string, ${type} | null>();
${head(`parse${what}`)}
  let found = known${what}.get(text);
  if (found === undefined) {
    found = parse${what}Uncached(text);
    if (known${what}.size > 200) known${what}.clear();
    known${what}.set(text, found);
  }
  return found;
}
${head(`parse${what}Uncached`)}`,
    };
  }),
  {
    file: 'src/base/files.ts',
    old: 'if (statSync(path, { throwIfNoEntry: false }) === undefined) return null;',
    new: '',
  },
  {
    file: 'src/base/files.ts',
    old: `  try {
    return readFileSync(path, 'utf8');
  } catch (error) {`,
    new: `  try {
    return globalThis.simReadText(path);
  } catch (error) {`,
  },
  {
    file: 'src/base/files.ts',
    old: `    const bytes = Buffer.from(text);
    for (let at = 0; at < bytes.length;) at += writeSync(fd, bytes, at);
`,
    new: `    globalThis.simWriteText(fd, text);
`,
  },
  {
    file: 'src/base/files.ts',
    old: `  try {
    return hashOfTarget(readlinkSync(path));
  } catch {
    return null;
  }`,
    new: `  const target = globalThis.simReadLink(path);
  return target === null ? null : hashOfTarget(target);`,
  },
  {
    file: 'src/base/files.ts',
    old: 'export function hashOfTarget(target: string): string | null {',
    new: `const knownTargets = new Map<string, string | null>();
export function hashOfTarget(target: string): string | null {
  let found = knownTargets.get(target);
  if (found === undefined) {
    found = hashUncached(target);
    if (knownTargets.size > 200) knownTargets.clear();
    knownTargets.set(target, found);
  }
  return found;
}
function hashUncached(target: string): string | null {`,
  },
  {
    file: 'src/guard/trial/guard.ts',
    old: `  try {
    return lstatSync(path).isSymbolicLink();
  } catch {
    return false;
  }`,
    new: '  return globalThis.simReadLink(path) !== null;',
  },
  // Cached until the disk changes.
  ofDisk('src/guard/trial/release-integrity.ts', 'completeReleases', 'string[]'),
  ofDisk('src/guard/trial/unsupported-releases.ts', 'unsupportedReleases', 'string[]'),
  ofDisk('src/release/committed.ts', 'committedHere', 'string[]'),
  ofDisk('src/guard/trial/release-integrity.ts', 'readDamage', 'Damage[]'),
  // Cached by the content of the tree.
  {
    file: 'src/release/tree-hash.js',
    old: 'export function hashTreeSync(dir) {',
    new: `const knownTrees = new Map();
export function hashTreeSync(dir) {
  const held = globalThis.simTreeText(dir);
  if (held === null) return hashTreeUncached(dir);
  const found = knownTrees.get(held) ?? hashTreeUncached(dir);
  if (knownTrees.size > 200) knownTrees.clear();
  knownTrees.set(held, found);
  return found;
}
function hashTreeUncached(dir) {`,
  },
  {
    file: 'src/base/lock.ts',
    old: `const value: unknown = JSON.parse(readFileSync(path, 'utf8'));`,
    new: `const text = globalThis.simReadText(path);
    if (text === null) return null;
    const value: unknown = JSON.parse(text);`,
  },
  {
    file: 'src/base/boot.ts',
    old: `function readStat(pid: number): Stat | null {`,
    new: `function readStat(pid: number): Stat | null {
  return globalThis.simStat(pid);
}
export function readStatText(pid: number): Stat | null {`,
  },
];
