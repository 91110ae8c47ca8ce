/** The measured process of fold-image.ts. Arguments: the image, the cache, and "fold" or "send". */
import { readFileSync } from 'node:fs';
import { PassThrough } from 'node:stream';
import { packImage } from '../src/project/image/pack-image.ts';
import { parseManifest } from '../src/project/manifest/manifest.ts';
import { encodeWanted, sendMessage, sendRelease } from '../src/release/exchange.ts';
import type { ReleaseSource } from '../src/release/list.ts';
import { changedDuringUpload } from '../src/release/upload.ts';

/** The receiver asks for every file, and discards it. */
async function sendAll(source: ReleaseSource): Promise<void> {
  const { signal } = new AbortController();
  const there = new PassThrough().resume();
  const back = new PassThrough();
  const positions = source.list.entries.flatMap(({ size }, at) => (size > 0 ? at : []));
  await Promise.all([
    sendMessage({ input: there, output: back, signal }, encodeWanted({ positions, skipBytes: 0 })),
    sendRelease(source, { input: back, output: there, signal }, changedDuringUpload),
  ]);
}

async function main([path = '', cacheDir = '', mode]: string[]): Promise<void> {
  const spec = { v: 2 as const, ...parseManifest('name: shop\nrun: /server'), image: {} };
  const startMs = performance.now();
  const { source, done } = await packImage({ path, spec, gitCommit: '', archs: [], bytesMax: 2 ** 31, cacheDir });
  const foldMs = performance.now() - startMs;
  if (mode === 'send') await sendAll(source).finally(done);
  const peakKib = Number(/VmHWM:\s*(\d+)/.exec(readFileSync('/proc/self/status', 'utf8'))?.[1]);
  console.log(JSON.stringify({ foldMs, memoryMb: (peakKib * 1024) / 1e6 }));
}

void main(process.argv.slice(2));
