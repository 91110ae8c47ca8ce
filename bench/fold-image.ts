import { execFile } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { appendFileSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { gzipSync } from 'node:zlib';
import { buildSync } from 'esbuild';
import { tarEntry } from '../test/support/images.ts';
import type { Benchmark } from './harness.ts';

const memoryMbMax = 250;
/** Debian with Python has about this many bytes for each entry. */
const fileBytes = 12_000;

export const foldImage: Benchmark = {
  name: 'fold-image',
  title: 'folding and sending images',
  runs: 3,
  figures: {
    memory: {
      what: 'peak memory to fold and send a gzipped image of 1.5 GB in 100,000 files',
      unit: 'MB',
    },
    fold: { what: 'folding that image for the first time', unit: 's' },
    again: {
      what: 'folding an image of 200 MB in 17,000 files after one small layer changed',
      unit: 'ms',
    },
  },
  async open({ dir, signal }) {
    // As in the product, it is a bundle: the memory of a TypeScript loader would count too.
    const program = join(dir, 'fold.cjs');
    const entryPoints = [fileURLToPath(new URL('fold-image-main.ts', import.meta.url))];
    buildSync({ entryPoints, outfile: program, bundle: true, platform: 'node', logLevel: 'error' });
    const image = join(dir, 'image');
    mkdirSync(image);
    const measure = async (layers: Layer[], cache: string, mode: 'fold' | 'send') => {
      writeManifest(image, layers);
      const { stdout } = await promisify(execFile)(process.execPath, [program, image, join(dir, cache), mode], {
        signal,
      });
      return JSON.parse(stdout) as { foldMs: number; memoryMb: number };
    };
    const base = writeLayer(image, 'base', smallFiles('usr/lib', 17_000));
    const modules = writeLayer(image, 'modules', smallFiles('app/node_modules', 83_000));
    const model = writeLayer(image, 'model', largeFile('app/model.bin', 300));
    const application = (text: string) =>
      writeLayer(image, 'app', [tarEntry({ path: 'server', content: `#!${text}` })]);
    return async (n) => {
      const { foldMs, memoryMb } = await measure([base, modules, model, application('one')], `cache-${n}`, 'send');
      if (memoryMb > memoryMbMax) throw new Error(`folding took ${memoryMb} MB of memory, more than ${memoryMbMax}`);
      const again = await measure([base, application('two')], `cache-${n}`, 'fold');
      return { memory: memoryMb, fold: foldMs / 1_000, again: again.foldMs };
    };
  },
};

interface Layer {
  name: string;
  diffId: string;
}

/** It compresses to a third, as images do. */
const contentOf = (bytes: number): Buffer => Buffer.concat([randomBytes(Math.floor(bytes / 3))], bytes);

function* smallFiles(top: string, count: number): Generator<Buffer> {
  for (let group = 0; group < count / 10; group += 1) {
    const paths = Array.from({ length: 10 }, (_, index) => `${top}/package-number-${group}/source-file-${index}.js`);
    yield Buffer.concat(paths.map((path) => tarEntry({ path, content: contentOf(fileBytes) })));
  }
}

function* largeFile(path: string, mebibytes: number): Generator<Buffer> {
  yield tarEntry({ path, size: mebibytes * 2 ** 20 });
  for (let done = 0; done < mebibytes; done += 1) yield contentOf(2 ** 20);
}

function writeLayer(image: string, name: string, pieces: Iterable<Buffer>): Layer {
  const hash = createHash('sha256');
  writeFileSync(join(image, name), '');
  for (const piece of pieces) {
    hash.update(piece);
    appendFileSync(join(image, name), gzipSync(piece, { level: 1 }));
  }
  return { name, diffId: `sha256:${hash.digest('hex')}` };
}

function writeManifest(image: string, layers: Layer[]): void {
  const config = { os: 'linux', architecture: 'amd64', rootfs: { diff_ids: layers.map(({ diffId }) => diffId) } };
  writeFileSync(join(image, 'config'), JSON.stringify(config));
  writeFileSync(
    join(image, 'manifest.json'),
    JSON.stringify([{ Config: 'config', Layers: layers.map(({ name }) => name) }]),
  );
}
