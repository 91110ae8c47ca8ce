import { readdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { readTextOrNull } from '../base/files.ts';
import { createCacheCollector, inheritCompileCache, pruneCompileCaches, saveCompileCache } from './compile-cache.ts';

const base = tempDir('compiled');
afterAll(() => removeDir(base));

function collect(...chunks: string[]) {
  let text = '';
  const collector = createCacheCollector((chunk) => {
    text += chunk;
  });
  for (const chunk of chunks) collector.add(Buffer.from(chunk));
  return { text, cache: collector.result()?.toString() };
}

it('the output of a self-test is either a compile cache of bounded size, or evidence', () => {
  expect(collect('{"runtime":1}', 'code')).toEqual({ text: '', cache: '{"runtime":1}code' });
  expect(collect('ok: ', '{"runtime":')).toEqual({ text: 'ok: {"runtime":' });
  expect(collect('{"runtime":', 'x'.repeat(32 << 20)).cache?.length).toBeUndefined();
});

it('compile caches go with their releases, and one that cannot be written leaves nothing behind', () => {
  const [kept, gone] = ['a'.repeat(64), 'b'.repeat(64)];
  for (const hash of [kept, gone, '../outside']) saveCompileCache(base, hash, Buffer.from('code'));
  expect(readdirSync(base, { recursive: true })).toEqual(['compiled', `compiled/${kept}`, `compiled/${gone}`]);
  writeFileSync(join(base, 'compiled/.1'), 'interrupted');
  pruneCompileCaches(base, [kept]);
  expect(readdirSync(join(base, 'compiled'))).toEqual([kept]);
});

it('a new release starts with the cache of the running one, and never loses its own', () => {
  const node = join(base, 'node');
  const [running = '', next = ''] = ['c', 'd'].map((digit) => digit.repeat(64));
  const cacheOfNext = () => {
    inheritCompileCache(node, next);
    return readTextOrNull(join(node, 'compiled', next));
  };
  saveCompileCache(node, running, Buffer.from('inherited'));
  expect(cacheOfNext()).toBeNull();
  symlinkSync(`releases/${running}`, join(node, 'dist'));
  expect(cacheOfNext()).toBe('inherited');
  saveCompileCache(node, next, Buffer.from('own'));
  expect(cacheOfNext()).toBe('own');
});
