/**
 * Packs a program that esbuild has split at its dynamic imports, so that a command compiles only the code it runs.
 * All chunks share one file, because hundreds of files would be slow to sync and to verify. loader.cjs runs them.
 */
import { readFile } from 'node:fs/promises';
import { basename } from 'node:path';
import { transform } from 'esbuild';

/** @typedef {import('esbuild').Metafile['outputs']} Outputs */

const chunksFile = 'chunks.txt';

/** The oldest major version of Node.js that a release runs on. */
export const oldestNode = 26;
export const nodeTarget = `node${oldestNode}`;

/** Costly builtins that most commands never use. Our imports and commander's read their exports only at a call. */
const lazyBuiltins =
  /\b((?:import_\w+=require|childProcess=\(0,[\w$.]+__require\))\(")(node:(?:child_process|crypto|https?|net|readline|stream|tls|zlib|fs\/promises)[\w/]*"\))/g;

/** esbuild gives a dynamically imported CommonJS library only a default export. Node.js also gives its properties. */
const namedExports = 'module.exports={...module.exports.default,default:module.exports.default,__esModule:true};\n';

/** esbuild wraps the getters of a chunk's exports in a second set of getters, which every call would pass. */
const copiedExports = '__toCommonJS(stdin_exports)';
const ownExports = '__defProp(stdin_exports,"__esModule",{value:true})';

/**
 * A process keeps the source of its chunks in memory. Our own code keeps its names for stack traces.
 * @param {string} code
 */
const withShortNames = async (code) =>
  (await transform(code, { format: 'cjs', target: nodeTarget, minifyWhitespace: true, minifyIdentifiers: true })).code;

/**
 * Names each chunk after a source file. With esbuild's hashes, one change would rename all chunks that import it.
 * @param {Outputs} outputs
 */
function nameChunks(outputs) {
  /** @type {Map<string, string>} */
  const names = new Map();
  for (const [path, { entryPoint, inputs }] of Object.entries(outputs)) {
    const source = entryPoint ?? Object.keys(inputs).at(-1) ?? 'runtime';
    const stem = source.replace(/^(src|node_modules)\/|\.\w+$/g, '').replace(/[^\w-]+/g, '.');
    names.set(basename(path), `${stem}${entryPoint === undefined ? '' : '.entry'}.js`);
  }
  if (new Set(names.values()).size !== names.size) throw new Error('two chunks have one name: adapt nameChunks');
  return names;
}

/** The code that a daemon or a supervisor may load long after its start, when its release may be damaged. */
const longLived = /^src\/(cli\/commands\/(daemon|supervise|node)|client\/connect|adapters\/rsync\/index)\.ts$/;

/**
 * Returns the paths of the outputs that `longLived` reaches.
 * @param {Outputs} outputs
 */
function reachedByLongLived(outputs) {
  const paths = Object.keys(outputs);
  const reached = new Set(paths.filter((path) => longLived.test(outputs[path]?.entryPoint ?? '')));
  for (const path of reached)
    for (const { path: to, external } of outputs[path]?.imports ?? []) if (!external) reached.add(to);
  return reached;
}

/**
 * Returns the texts of the program's two files. The chunks must be named `chunk-[hash]`, and the entry `index`.
 * @param {{ outputFiles: import('esbuild').OutputFile[], metafile: import('esbuild').Metafile }} result
 */
export async function packChunks({ outputFiles, metafile: { inputs, outputs } }) {
  const names = nameChunks(outputs);
  const texts = new Map(outputFiles.map((file) => [basename(file.path), file.text]));
  const kept = reachedByLongLived(outputs);
  /** @param {[string, Outputs[string]]} output */
  const convert = async ([path, { entryPoint, inputs: sources }]) => {
    const [name, bundled] = [names.get(basename(path)), texts.get(basename(path))];
    if (name === undefined || bundled === undefined) throw new Error(`esbuild lists ${path}, but did not make it`);
    const text = bundled.replace(/"\.\/(chunk-\w{8}\.js)"/g, (_, to) => `"${names.get(to)}"`);
    const { code } = await transform(text, {
      format: 'cjs',
      target: nodeTarget,
      supported: { 'dynamic-import': false },
      minifyWhitespace: true,
      banner: '"use strict";',
    });
    const lean = code.replace(lazyBuiltins, '$1lazy:$2').replace(copiedExports, ownExports);
    const isCommonJs = entryPoint !== undefined && inputs[entryPoint]?.format === 'cjs';
    const isLibrary = Object.keys(sources).every((source) => source.includes('node_modules/'));
    return {
      name,
      isKept: kept.has(path),
      code: (isLibrary ? await withShortNames(lean) : lean) + (isCommonJs ? namedExports : ''),
    };
  };
  const chunks = (await Promise.all(Object.entries(outputs).map(convert))).sort((a, b) => (a.name < b.name ? -1 : 1));
  return withLoader(names.get('index.js'), chunks, chunksFile);
}

/**
 * Returns the texts of a program's two files, and the name of the second.
 * @param {string | undefined} entry
 * @param {{ name: string, code: string, isKept?: boolean }[]} chunks
 * @param {string} file
 */
export async function withLoader(entry, chunks, file) {
  const parts = chunks.map(({ name, code }) => [name, Buffer.byteLength(code)]);
  const keep = chunks.flatMap(({ isKept }, at) => (isKept ? [at] : []));
  const table = JSON.stringify({ entry, oldestNode, parts, keep });
  const loader = (await readFile(new URL('loader.cjs', import.meta.url), 'utf8')).replaceAll(chunksFile, file);
  return { loader, file, chunks: `${table}\n${chunks.map(({ code }) => code).join('')}` };
}

/**
 * Makes a bundle load the costly builtins when it first uses them.
 * @param {string} code
 */
export const withLazyBuiltins = (code) =>
  code.replace(lazyBuiltins, (_, assignment, rest) => {
    const [target] = assignment.split('=');
    return `${target}=new Proxy({},{get:(_,key)=>require("${rest}[key]})`;
  });
