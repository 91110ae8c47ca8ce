/**
 * Packs a program that esbuild has split at its dynamic imports, so that a command compiles only the code it runs.
 * All chunks share one file, which is read at the start: hundreds of files would be slow to sync and to verify, and a
 * running program must not depend on a release that is removed or damaged later.
 */
import { basename } from 'node:path';
import { transform } from 'esbuild';

export const chunksFile = 'chunks.txt';

/** `_compile` is how Node.js loads any CommonJS file, so the chunks get its compile cache and its stack traces. */
const loader = (entry) => `#!/usr/bin/env node
const Module = require('node:module');
const packed = require('node:fs').readFileSync(__dirname + '/${chunksFile}');
let offset = packed.indexOf(10) + 1;
const chunks = new Map();
for (const [name, length] of JSON.parse(packed.toString('utf8', 0, offset)))
  chunks.set(name, { from: offset, to: (offset += length) });
if (offset !== packed.length) throw new Error(__dirname + '/${chunksFile} is damaged');
function load(name) {
  const chunk = chunks.get(name);
  if (chunk === undefined) return require(name);
  if (chunk.loaded === undefined) {
    const loading = new Module(__dirname + '/' + name);
    loading.require = load;
    loading._compile(packed.toString('utf8', chunk.from, chunk.to), loading.id);
    chunk.loaded = loading.exports;
  }
  return chunk.loaded;
}
load(${JSON.stringify(entry)});
`;

/** esbuild gives a dynamically imported CommonJS library only a default export. Node.js also gives its properties. */
const namedExports = 'module.exports={...module.exports.default,default:module.exports.default,__esModule:true};\n';

/** Names each chunk after a source file. With esbuild's hashes, one change would rename all chunks that import it. */
function nameChunks(outputs) {
  const names = new Map();
  for (const [path, { entryPoint, inputs }] of Object.entries(outputs)) {
    const source = entryPoint ?? Object.keys(inputs).at(-1) ?? 'runtime';
    const stem = source.replace(/^(src|node_modules)\/|\.\w+$/g, '').replace(/[^\w-]+/g, '.');
    names.set(basename(path), `${stem}${entryPoint === undefined ? '' : '.entry'}.js`);
  }
  if (new Set(names.values()).size !== names.size) throw new Error('two chunks have one name: adapt nameChunks');
  return names;
}

/** Returns the texts of the program's two files. The chunks must be named `chunk-[hash]`, and the entry `index`. */
export async function packChunks({ outputFiles, metafile: { inputs, outputs } }) {
  const names = nameChunks(outputs);
  const texts = new Map(outputFiles.map((file) => [basename(file.path), file.text]));
  const convert = async ([path, { entryPoint }]) => {
    const text = texts.get(basename(path)).replace(/"\.\/(chunk-\w{8}\.js)"/g, (_, to) => `"${names.get(to)}"`);
    const { code } = await transform(text, {
      format: 'cjs',
      target: 'node20',
      supported: { 'dynamic-import': false },
      minifyWhitespace: true,
      banner: '"use strict";',
    });
    return { name: names.get(basename(path)), code: code + (inputs[entryPoint]?.format === 'cjs' ? namedExports : '') };
  };
  const chunks = (await Promise.all(Object.entries(outputs).map(convert))).sort((a, b) => (a.name < b.name ? -1 : 1));
  const table = JSON.stringify(chunks.map(({ name, code }) => [name, Buffer.byteLength(code)]));
  return { loader: loader(names.get('index.js')), chunks: `${table}\n${chunks.map(({ code }) => code).join('')}` };
}
