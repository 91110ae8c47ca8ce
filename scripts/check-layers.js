#!/usr/bin/env node
// Checks every import in src/ and sim/, including type imports, against the layers in docs/internals/architecture.md.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseSync } from 'oxc-parser';

/** @typedef {Map<string, string[]>} Graph The files that each file imports. */

const usage = `Usage: node scripts/check-layers.js [ROOT]

Checks the imports of ROOT/src and ROOT/sim (default ROOT: this repository) against the rules of docs/internals/architecture.md.
Prints each violation with its file, line and rule. Exit codes: 0 no violations, 1 violations.`;

/** The layers, from top to bottom. A folder may import from itself and from lower layers, but not from its siblings. */
const layerOrder = [
  ['cli', 'mcp', 'web'],
  ['client', 'daemon'],
  ['config'],
  ['api'],
  ['deploy'],
  ['cluster'],
  ['operator', 'supervisor'],
  ['root', 'sandbox'],
  ['agent'],
  ['systemd', 'project'],
  ['guard'],
  ['services', 'rollout'],
  ['release'],
  ['base'],
  ['ports'],
  ['errors.ts'],
];

/** The folders that an adapter may import. */
const belowAdapters = ['adapters', 'base', 'ports', 'errors.ts'];
/** The engine gets these only through a strategy. */
const unknownToRollout = /^src\/(release\/|ports\/(raft|services|deployment|agent)\.ts)/;
/** Of the update's strategy, a deployment shares only the stored form and the protocol numbers. */
const unknownToDeploy =
  /^src\/cluster\/((updater|strategy|observe|execute)\.ts|update\/(?!(record|options|features)\.ts))/;
/** The composition roots. Only they may import adapters and combine the front ends. */
const roots = [/^src\/daemon\/compose\//, /^src\/cli\/compose\//];
/** The guard's entry point. It may depend only on our own files and Node.js builtins. */
const guardEntry = 'src/guard/trial/guard-main.ts';
/** Each file in this folder is a program that the package runs as root. */
const rootPrograms = 'src/root/programs/';
/** The only folders that they may load, directly or not. docs/operating/security.md sends reviewers there. */
const rootFolders = ['root', 'systemd', 'guard', 'services', 'release', 'base', 'ports', 'errors.ts'];
/**
 * The only libraries that they may load: yaml for root's own config.yaml, semver for the stamp of a release of
 * claudecluster, and zod for its signature. The other programs load none.
 * @type {Record<string, string[]>}
 */
const rootLibraries = {
  'database-restart.ts': ['yaml'],
  'helper.ts': ['yaml', 'semver', 'zod'],
  'host-reboot.ts': ['yaml'],
  'service-helper.ts': ['yaml', 'semver'],
  'service-proxy.ts': ['yaml'],
  'service-snapshot.ts': ['yaml', 'semver'],
  'service-watch.ts': ['semver'],
};
/** Only an operator's commands share code with root's programs. */
const aboveRoot = ['cli', 'operator'];
/** Folders that must get time, timers and randomness through ports. */
const timeless = [
  /^src\/rollout\//,
  /^src\/cluster\/update\//,
  /^src\/guard\/trial\//,
  /^src\/deploy\/(2-preflight|4-plan)\//,
];
const timeNames =
  /\b(Date\.now|new Date\(\)|performance\.now|Math\.random|setTimeout|setInterval|setImmediate|process\.hrtime|randomUUID|randomBytes|randomInt)\b/;
/** AbortSignal.any leaks as long as one of its sources lives. Use src/base/signals.ts. */
const leaks = /\bAbortSignal\.any\b/;
const timeModules = /^(node:)?(timers|timers\/promises|perf_hooks)$/;

/**
 * Every module below `dir`, relative to `root`, tests left out.
 * @param {string} root
 * @param {string} dir
 */
function modules(root, dir) {
  const at = join(root, dir);
  if (!existsSync(at)) return [];
  return readdirSync(at, { recursive: true, encoding: 'utf8' })
    .filter((name) => /\.(ts|js)$/.test(name) && !name.endsWith('.test.ts'))
    .map((name) => join(dir, name))
    .sort();
}

/**
 * The imports of one file: static, dynamic and re-exports, types too. A computed specifier is ''.
 * @param {string} file
 * @param {string} text
 */
function importsOf(file, text) {
  const { module, errors } = parseSync(file, text);
  if (errors[0] !== undefined) throw new Error(`${file}: ${errors[0].message}`);
  /** @type {{ specifier: string, line: number, loads: boolean }[]} */
  const found = [];
  /** @type {(specifier: string, start: number) => void} */
  const add = (specifier, start) =>
    found.push({
      specifier,
      line: text.slice(0, start).split('\n').length,
      loads: !/^(import|export) type /.test(text.slice(start, start + 12)),
    });
  for (const one of module.staticImports) add(one.moduleRequest.value, one.start);
  for (const one of module.staticExports)
    for (const entry of one.entries) if (entry.moduleRequest) add(entry.moduleRequest.value, one.start);
  for (const one of module.dynamicImports) {
    const literal = /^['"](.*)['"]$/s.exec(text.slice(one.moduleRequest.start, one.moduleRequest.end));
    add(literal?.[1] ?? '', one.start);
  }
  return found;
}

/** @param {string} file */
const folderOf = (file) => file.split('/')[1] ?? '';
/** @param {string} folder */
const layerOf = (folder) => layerOrder.findIndex((siblings) => siblings.includes(folder));

/**
 * Returns the rule that an import between two files of src/ violates, or null.
 * @param {string} from
 * @param {string} to
 */
function violatedRule(from, to) {
  const [folder, other] = [folderOf(from), folderOf(to)];
  const composes = roots.some((root) => root.test(from));
  if (other === 'adapters' && folder !== 'adapters') {
    return composes ? null : 'only daemon/compose and cli/compose may import an adapter';
  }
  if (folder === 'adapters')
    return belowAdapters.includes(other) ? null : `an adapter may import only ${belowAdapters.join(', ')}`;
  if (layerOf(folder) < 0) return `${folder}/ has no layer in scripts/check-layers.js`;
  if (layerOf(other) < 0) return `${other}/ has no layer in scripts/check-layers.js`;
  if (folder === other) return null;
  if (other === 'root' && !aboveRoot.includes(folder)) return `only ${aboveRoot.join(' and ')} may import root`;
  if (folder === 'rollout' && unknownToRollout.test(to)) return 'rollout knows neither Raft nor services';
  if (folder === 'deploy' && unknownToDeploy.test(to)) return "deploy may not use the update's strategy";
  // The daemon itself serves the HTTP front end.
  if (composes && other === 'web') return null;
  if (layerOf(other) < layerOf(folder)) return `${folder} may not import upwards`;
  const mayCombine = composes && folder === 'cli';
  return layerOf(other) === layerOf(folder) && !mayCombine ? `${folder} and ${other} may not import each other` : null;
}

/**
 * Returns each import cycle once, as a list of its files.
 * @param {Graph} graph
 */
function findCycles(graph) {
  /** @type {string[][]} */
  const found = [];
  const done = new Set();
  /** @type {string[]} */
  const path = [];
  /** @param {string} file */
  const visit = (file) => {
    const at = path.indexOf(file);
    if (at >= 0) return void found.push([...path.slice(at), file]);
    if (done.has(file)) return;
    path.push(file);
    for (const next of graph.get(file) ?? []) visit(next);
    path.pop();
    done.add(file);
  };
  for (const file of graph.keys()) visit(file);
  return found;
}

/**
 * Returns one line for each violation under `root`.
 * @param {string} root directory with src/ and sim/
 * @returns {string[]}
 */
export function check(root) {
  const files = [...modules(root, 'src'), ...modules(root, 'sim')];
  const known = new Set(files);
  /** @type {Graph} */
  const graph = new Map();
  /** @type {Map<string, { specifier: string, say: (rule: string) => void }[]>} */
  const outside = new Map();
  /** @type {Graph} What each file loads at run time, with libraries. */
  const loaded = new Map();
  /** @type {string[]} */
  const broken = [];
  for (const file of files) {
    const text = readFileSync(join(root, file), 'utf8');
    const own = [];
    loaded.set(file, []);
    for (const { specifier, line, loads } of importsOf(file, text)) {
      const to = specifier.startsWith('.') ? relative(root, resolve(root, dirname(file), specifier)) : specifier;
      if (loads) loaded.get(file)?.push(to);
      /** @param {string} rule */
      const report = (rule) => broken.push(`${file}:${line}: imports '${specifier}': ${rule}`);
      if (!specifier.startsWith('.')) {
        outside.set(file, [...(outside.get(file) ?? []), { specifier, say: report }]);
        if (timeModules.test(specifier) && timeless.some((pattern) => pattern.test(file)))
          report('use the clock port here');
        continue;
      }
      if (known.has(to)) own.push(to);
      if (file.startsWith('src/') && to.startsWith('src/')) {
        const rule = violatedRule(file, to);
        if (rule !== null) report(rule);
      } else if (file.startsWith('src/') && !specifier.endsWith('.json')) report('src/ may import only from src/');
    }
    graph.set(file, own);
    if (file.startsWith('src/')) {
      codeLines(text, leaks, (line) => {
        broken.push(`${file}:${line}: AbortSignal.any: leaks memory; use src/base/signals.ts`);
      });
    }
    if (timeless.some((pattern) => pattern.test(file))) {
      codeLines(text, timeNames, (line, name) => {
        broken.push(`${file}:${line}: ${name}: time and randomness must come from a port here`);
      });
    }
  }
  for (const file of reach(graph, guardEntry)) {
    for (const { specifier, say: report } of outside.get(file) ?? []) {
      if (!specifier.startsWith('node:')) report('the guard may import only Node.js builtins and our own files');
    }
  }
  for (const file of files) if (file.startsWith(rootPrograms)) broken.push(...checkRootProgram(loaded, file));
  for (const cycleFiles of findCycles(graph)) broken.push(`${cycleFiles[0]}: import cycle: ${cycleFiles.join(' -> ')}`);
  return broken;
}

/**
 * Returns one line for each folder or library that a program of root must not load, with the imports that lead there.
 * @param {Graph} loaded
 * @param {string} entry
 */
function checkRootProgram(loaded, entry) {
  const libraries = rootLibraries[entry.slice(rootPrograms.length)] ?? [];
  const chains = new Map([[entry, entry]]);
  const broken = [];
  for (const [file, chain] of chains) {
    for (const to of loaded.get(file) ?? []) {
      if (to.startsWith('node:') || libraries.includes(to) || chains.has(to)) continue;
      if (loaded.has(to) && rootFolders.includes(folderOf(to))) chains.set(to, `${chain} -> ${to}`);
      else broken.push(`${chain}: root may not load ${to || 'a computed name'}`);
    }
  }
  return broken;
}

/**
 * Reports each line that matches `names`, except comment lines.
 * @param {string} text
 * @param {RegExp} names
 * @param {(line: number, name: string | undefined) => void} onMatch
 */
function codeLines(text, names, onMatch) {
  text.split('\n').forEach((one, at) => {
    const name = /^\s*(\*|\/\/|\/\*)/.test(one) ? null : names.exec(one);
    if (name) onMatch(at + 1, name[1]);
  });
}

/**
 * Returns a file and its transitive imports.
 * @param {Graph} graph
 * @param {string} entry
 * @returns {Set<string>}
 */
function reach(graph, entry) {
  const seen = new Set();
  /** @param {string} file */
  const visit = (file) => {
    if (seen.has(file) || !graph.has(file)) return;
    seen.add(file);
    for (const next of graph.get(file) ?? []) visit(next);
  };
  visit(entry);
  return seen;
}

/** @param {string[]} args */
function main(args) {
  if (args.includes('--help')) return void console.log(usage);
  const root = resolve(args[0] ?? join(dirname(fileURLToPath(import.meta.url)), '..'));
  const broken = check(root);
  for (const line of broken) console.error(line);
  if (broken.length > 0) {
    console.error(`${broken.length} violation(s): docs/internals/architecture.md lists the allowed imports`);
    process.exitCode = 1;
  }
}

if (process.argv[1] === fileURLToPath(import.meta.url)) main(process.argv.slice(2));
