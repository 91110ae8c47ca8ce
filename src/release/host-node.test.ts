import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { shopSpec } from '../../test/support/fake-services.ts';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { installedPath, serviceEnvironment } from '../services/environment.ts';
import { hostNodeFile } from './host-node.ts';
import { metadataDir } from './metadata.ts';

const root = tempDir('host-node');
afterAll(() => removeDir(root));

/** Returns the last directory in the PATH of a release whose node.json has this text. */
function endOfPath(text: string | null, PATH = installedPath('/package')): string | undefined {
  const dir = mkdtempSync(join(root, 'release-'));
  mkdirSync(join(dir, metadataDir));
  if (text !== null) writeFileSync(join(dir, hostNodeFile), text);
  const given = { release: 'a', state: '/state', envFile: '', port: null, secrets: {} };
  return serviceEnvironment({ ...given, spec: shopSpec('1'), dir, host: { PATH } })
    .PATH?.split(':')
    .at(-1);
}

it("a release gets the package's Node.js 24 unless it asks for 26", () => {
  expect([endOfPath(null), endOfPath('{"major":26}')]).toEqual(['/package/bin', '/package/bin26']);
});

it('a host without the package keeps its PATH', () => {
  expect(endOfPath('{"major":26}', '/usr/local/bin:/usr/bin')).toBe('/usr/bin');
});

it.each(['{"major":28}', '{"major":"26/../.."}', '26', '{'])(
  'a release whose node.json is %s does not start',
  (text) => {
    expect(() => endOfPath(text)).toThrow('node.json');
  },
);
