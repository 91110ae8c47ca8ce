import { execFileSync } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { tokenText } from '../../cluster/members/tokens.ts';
import { fakeWorld, run, unavailable } from '../testing/fakes.ts';

const base = mkdtempSync(join(tmpdir(), 'claudecluster-bundle-'));
afterAll(() => rmSync(base, { recursive: true, force: true }));

const { privateKey } = generateKeyPairSync('ec', {
  namedCurve: 'P-256',
  publicKeyEncoding: { type: 'spki', format: 'pem' },
  privateKeyEncoding: { type: 'pkcs8', format: 'pem' },
});
const token = tokenText('a'.repeat(64), { id: 'b'.repeat(12), secret: 'c0ffee'.repeat(6) });
const recoveryKey = 'ABCD-EFGH-JKLM-NPQR-STUV-WXYZ-2345-6789';
const keyLines = privateKey.split('\n').filter((text) => text !== '' && !text.startsWith('-'));
const secrets = [...keyLines, 'c0ffee', recoveryKey, 'hunter2', 'gesagt'];

it('a support bundle is complete while the daemon is down and contains no key, token or recovery key', async () => {
  for (const dir of ['log', 'data/tls']) mkdirSync(join(base, dir), { recursive: true });
  writeFileSync(join(base, 'data/tls/node.key'), privateKey);
  const pasted = { token, recoveryKey, key: privateKey, text: 'password=hunter2' };
  writeFileSync(
    join(base, 'log/daemon.log'),
    `${JSON.stringify(pasted)}\n${privateKey}\n${recoveryKey}\nthe last line\n`,
  );
  // The retained end of this log starts in the middle of a key.
  writeFileSync(join(base, 'log/etcd.log'), `${privateKey}${'y'.repeat(512 * 1024 - 161)}\n`);
  const config = join(base, 'config.yaml');
  const settings = {
    nodeId: 'n1',
    listen: '127.0.0.1:1',
    etcd: { client: '127.0.0.1:2', peer: '127.0.0.1:3' },
    tls: { ca: 'a', cert: 'b', key: privateKey },
    hooks: { beforeRestart: { argv: ['/bin/tell', 'gesagt'] } },
    mailPassword: 'hunter2',
  };
  writeFileSync(config, JSON.stringify(settings));
  const to = join(base, 'bundle.tar.gz');
  const down = fakeWorld(async () => {
    throw unavailable;
  });
  const { code, json, err } = await run(['support-bundle', '--to', to, '--config', config, '--json'], down);
  expect(code, err()).toBe(0);
  expect(statSync(to).mode & 0o777).toBe(0o600);
  const [{ contents }] = json() as [{ contents: { file: string }[] }];
  const packed = execFileSync('tar', ['--list', '--file', to], { encoding: 'utf8' });
  for (const { file } of contents) expect(packed).toContain(`/${file}\n`);
  const text = execFileSync('tar', ['--extract', '--to-stdout', '--file', to], {
    encoding: 'utf8',
    maxBuffer: 1 << 26,
  });
  for (const wanted of ['no node answers', 'the last line', '127.0.0.1:2', '/bin/tell']) expect(text).toContain(wanted);
  expect(secrets.filter((secret) => text.includes(secret))).toEqual([]);
  expect((await run(['support-bundle', '--to', to, '--config', config], down)).code).toBe(3);
});
