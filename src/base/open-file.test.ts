import { fstatSync } from 'node:fs';
import { expect, it } from 'vitest';
import { openFile } from './open-file.ts';

it('an open file is closed at the end of its scope, also after an error', () => {
  let fd = -1;
  const fail = (): never => {
    using file = openFile(import.meta.filename, 'r');
    fd = file.fd;
    throw new Error(`failed with ${fstatSync(fd).isFile() ? 'an open file' : 'something else'}`);
  };
  expect(fail).toThrow('failed with an open file');
  expect(() => fstatSync(fd)).toThrow('EBADF');
});
