/** Tests a host's join request against a voter's real admission listener. */
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { auditInMemory } from '../../../test/support/audit.ts';
import { tlsFor } from '../../../test/support/grpc-fixture.ts';
import { letIssue } from '../../../test/support/issuing.ts';
import { freePorts } from '../../../test/support/ports.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { waitFor } from '../../../test/support/wait.ts';
import { systemClock } from '../../adapters/system-clock.ts';
import { fingerprint, readIssuingCas, readTrust } from '../../api/trust.ts';
import type { JoinRequest } from '../../cluster/members/node-requests.ts';
import { createToken, tokenText } from '../../cluster/members/tokens.ts';
import { memoryStore } from '../../cluster/testing/memory-store.ts';
import { runJoinListener } from '../../daemon/admission/listener.ts';
import { ClusterError } from '../../errors.ts';
import type { Logger } from '../../ports/logger.ts';
import { addressesOf } from './host-check.ts';
import { fetchTrust, type JoinOptions, requestJoin } from './request-join.ts';

const data = tempDir('request-join');
const over = new AbortController();
let at = '';
let token = '';
let received: JoinRequest[] = [];

beforeAll(async () => {
  await letIssue(data);
  const { store } = memoryStore();
  const made = await createToken({ store, clock: systemClock }, { role: 'voter', uses: 1, ttlMs: 600_000, by: 'ann' });
  token = tokenText(fingerprint(readTrust(data).root), made);
  const [port = 0] = await freePorts(1);
  at = `127.0.0.1:${port}`;
  // Like every released voter, this one refuses a new voter without etcd.
  const admit = async (request: JoinRequest): Promise<never> => {
    received.push(request);
    if (request.etcd === undefined) throw new ClusterError('usage', 'a voter must say where its etcd is');
    throw new ClusterError('refused', 'not now');
  };
  const tls = await tlsFor(readIssuingCas(data).nodes, 'node', 'n1');
  const logger = { info: () => undefined, warn: () => undefined } as unknown as Logger;
  void runJoinListener(
    { listen: at, tls, data, store, audit: auditInMemory([]), clock: systemClock, logger, admit },
    over.signal,
  );
  await waitFor('the listener', () => fetchTrust(at, token).then(Boolean, () => false), { timeoutMs: 20_000 });
}, 60_000);
beforeEach(() => {
  received = [];
});
afterAll(() => {
  over.abort();
  removeDir(data);
});

const joinWith = (etcd: JoinOptions['etcd']) =>
  requestJoin({
    ...{ at, token, etcd, isWorker: false, version: { protocol: { min: 1, max: 2 } } },
    addresses: addressesOf({ advertise: '10.0.0.9', node: 'n9' }),
    untilNextTry: async () => undefined,
  });

it('a joining host reports its etcd version', async () => {
  await expect(joinWith({ version: '3.4.23' })).rejects.toThrow('not now');
  expect(received).toMatchObject([{ etcd: { peer: '10.0.0.9:2380', version: '3.4.23' } }]);
});

it('a host with an unusable etcd cannot join as a voter, and reports why', async () => {
  await expect(joinWith(new ClusterError('operator-needed', 'etcd 3.5.1 can damage its data'))).rejects.toThrow(
    'etcd 3.5.1 can damage its data',
  );
  expect(received).toHaveLength(1);
  expect(received[0]?.etcd).toBeUndefined();
});
