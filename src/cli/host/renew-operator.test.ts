import { cpSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { stringify } from 'yaml';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { type Ca, createCa, issueCert } from '../../api/ca.ts';
import { loadTls } from '../../api/tls.ts';
import { createDisk, type DiskHook } from '../../base/files.ts';
import { loadClientConfig } from '../../config/client.ts';
import { fakeSession, fakeWorld } from '../testing/fakes.ts';
import { renewOperator } from './renew-operator.ts';

const root = tempDir('renew-operator');
afterAll(() => removeDir(root));
const own = { role: 'operator', name: 'root@n1', days: 10 } as const;
let ca: Ca;
const { ctx } = fakeWorld(
  fakeSession({
    changeMembers: async (request) => {
      const csr = request.do === 'certify' ? request.csr : '';
      return { certificate: (await issueCert(ca, { ...own, csr })).certPem, ca: ca.certPem };
    },
  }),
);
const fileIn = (dir: string): string => join(root, dir, 'config.yaml');
const certIn = (dir: string): string => String(loadTls(loadClientConfig(fileIn(dir)).tls).cert);
const renew = (dir: string, before: DiskHook): Promise<unknown> => renewOperator(ctx, fileIn(dir), createDisk(before));

beforeAll(async () => {
  ca = await createCa('c');
  const { certPem, keyPem } = await issueCert(ca, own);
  const tls = { ca: 'ca.pem', cert: 'operator.pem', key: 'operator.key' };
  mkdirSync(join(root, 'whole'));
  writeFileSync(fileIn('whole'), stringify({ addresses: ['n1:1'], tls }));
  for (const [name, text] of [
    [tls.ca, ca.certPem],
    [tls.cert, certPem],
    [tls.key, keyPem],
  ] as const) {
    writeFileSync(join(root, 'whole', name), text);
  }
  cpSync(join(root, 'whole'), join(root, 'interrupted'), { recursive: true });
  let isCertWritten = false;
  const died = renew('interrupted', (change, path) => {
    if (isCertWritten && change === 'rename') throw new Error('power cut');
    isCertWritten ||= change === 'rename' && path.endsWith('operator.pem');
  });
  await expect(died).rejects.toThrow('power cut');
});

describe("root's operator certificate", () => {
  it.each(['whole', 'interrupted'])(
    'stays usable if its renewal crashes at any step (initial state: %s)',
    async (from) => {
      const before = certIn(from);
      for (let at = 1; ; at += 1) {
        const dir = `${from}-${at}`;
        cpSync(join(root, from), join(root, dir), { recursive: true });
        let changes = 0;
        const died = await renew(dir, () => {
          changes += 1;
          if (changes === at) throw new Error('power cut');
        }).catch(({ message }: Error) => message);
        const after = certIn(dir);
        if (died === 'power cut') continue;
        expect([changes > 9, after === before]).toEqual([true, false]);
        return;
      }
    },
  );
});
