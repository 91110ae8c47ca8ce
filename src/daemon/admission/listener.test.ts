/** Tests the limits of a real join listener on loopback. */
import { connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { auditInMemory } from '../../../test/support/audit.ts';
import { tlsFor } from '../../../test/support/grpc-fixture.ts';
import { freePorts } from '../../../test/support/ports.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { waitFor } from '../../../test/support/wait.ts';
import { systemClock } from '../../adapters/system-clock.ts';
import type { AuditEvent } from '../../agent/audit/line.ts';
import { createCa } from '../../api/ca.ts';
import { createToken } from '../../cluster/members/tokens.ts';
import { memoryStore } from '../../cluster/testing/memory-store.ts';
import { ClusterError } from '../../errors.ts';
import type { Logger } from '../../ports/logger.ts';
import { runJoinListener } from './listener.ts';

const logger = { info: () => undefined, warn: () => undefined } as unknown as Logger;
const over = new AbortController();
const data = tempDir('admission');
let port = 0;
let admitted = 0;
const audited: AuditEvent[] = [];

beforeAll(async () => {
  const { store } = memoryStore();
  await createToken({ store, clock: systemClock }, { role: 'worker', uses: 1, ttlMs: 600_000, by: 'ann' });
  [port = 0] = await freePorts(1);
  const tls = await tlsFor(await createCa('c1'), 'node', 'n1');
  const admit = async (): Promise<never> => {
    admitted += 1;
    throw new ClusterError('denied', 'the token is not good');
  };
  const audit = auditInMemory(audited);
  const deps = { listen: `127.0.0.1:${port}`, tls, data, store, audit, clock: systemClock, logger, admit };
  void runJoinListener(deps, over.signal);
  await waitFor('the listener', async () => (await ask('GET /')).includes('404'), { timeoutMs: 20_000 });
});
beforeEach(() => {
  admitted = 0;
});
afterAll(() => {
  over.abort();
  removeDir(data);
});

/** Returns the response to one request. */
function ask(first: string, body = ''): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connectTls({ host: '127.0.0.1', port, rejectUnauthorized: false });
    let text = '';
    socket.on('data', (chunk: Buffer) => {
      text += chunk.toString();
    });
    socket.on('error', reject);
    socket.on('close', () => resolve(text));
    socket.write(`${first} HTTP/1.1\r\nhost: n1\r\ncontent-length: ${body.length}\r\n\r\n${body}`);
  });
}

const request = JSON.stringify({
  ...{ id: 'a', secret: 'b', nodeId: 'n9', address: '127.0.0.1:1', protocol: { min: 8, max: 9 } },
  requests: { node: 'x', operator: 'x', etcd: 'x', peer: 'x' },
});

it('a thousand idle connections do not block a join request', async () => {
  const open: Socket[] = [];
  for (let number = 0; number < 1_000; number += 1) {
    const socket = connect(port, '127.0.0.1');
    socket.on('error', () => undefined);
    open.push(socket);
  }
  await expect(ask('POST /v1/join', request)).resolves.toContain('the token is not good');
  expect(admitted).toBe(1);
  const refused = { peer: expect.stringContaining('127.0.0.1:'), method: 'join', what: 'n9 at 127.0.0.1:1' };
  expect(audited).toContainEqual(expect.objectContaining({ ...refused, outcome: 'denied' }));
  for (const socket of open) socket.destroy();
});

it('repeated join attempts are rate-limited before they reach the store', async () => {
  let last = '';
  for (let time = 0; time < 40; time += 1) last = await ask('POST /v1/join', request);
  expect(last).toMatch(/^HTTP\/1.1 503.*has tried to join too often.*try again in a minute/s);
  expect(admitted).toBeLessThan(31);
});

it('an oversized join request is rejected', async () => {
  await expect(ask('POST /v1/join', 'x'.repeat(70_000))).resolves.toContain('the request is too large');
  expect(admitted).toBe(0);
});
