import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { createCa } from './ca.ts';
import { issueInto } from './pem-files.ts';
import { loadPems, loadTls } from './tls.ts';

const root = tempDir('pem');
afterAll(() => removeDir(root));

it('PEM files are accepted as editors save them, except those that etcd reads', async () => {
  const paths = await issueInto(join(root, 'tls'), await createCa('dev-1'), { role: 'node', name: 'n1', days: 10 });
  expect(loadPems(paths).cert.toString()).toContain('BEGIN CERTIFICATE');
  writeFileSync(paths.cert, `\ufeff${readFileSync(paths.cert, 'utf8')}`, 'utf16le');
  expect(loadTls(paths).identity.name).toBe('n1');
  expect(() => loadPems(paths)).toThrow(`etcd cannot read ${paths.cert}`);
  writeFileSync(paths.key, '');
  expect(() => loadTls(paths)).toThrow(
    expect.objectContaining({ detail: expect.objectContaining({ seen: 'the file is empty' }) }),
  );
});
