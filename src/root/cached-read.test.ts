import { rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { readTextOrNull, writeTextAtomic } from '../base/files.ts';
import { cachedUntilChanged } from './cached-read.ts';

it.for([
  ['file', 3],
  ['link', 5],
] as const)('root notices each change of a cached %s, with %i reads', ([name, reads]) => {
  const dir = tempDir('cached-read');
  onTestFinished(() => removeDir(dir));
  symlinkSync('file', join(dir, 'link'));
  const read = vi.fn(() => readTextOrNull(join(dir, name)));
  const cached = cachedUntilChanged(join(dir, name), read);
  for (const text of ['one', 'two']) {
    writeTextAtomic(join(dir, 'file'), text);
    expect([cached(), cached()]).toEqual([text, text]);
  }
  rmSync(join(dir, 'file'));
  expect([cached(), read.mock.calls.length]).toEqual([null, reads]);
});
