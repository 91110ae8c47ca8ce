/** Sessions through a voter, with real TLS. The voter forwards bytes that only the target node can read. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { stringify } from 'yaml';
import { record as aRecord } from '../../test/scenarios/sample-record.ts';
import { createFixture, type Fixture, tlsFor } from '../../test/support/grpc-fixture.ts';
import { jumpingClock } from '../../test/support/jumping-clock.ts';
import type { Tls } from '../api/tls.ts';
import type { Control, StartRequest } from '../cluster/control/control-api.ts';
import type { NodeStatusView } from '../cluster/control/status.ts';
import { ClusterError } from '../errors.ts';
import type { Transfer } from '../ports/transfer.ts';
import { connectSession } from './connect.ts';
import type { Session } from './session.ts';

/** Nothing listens here, so the leader is reachable only through n2. */
const unreachable = '127.0.0.1:1';
let fixture: Fixture;
const sessions: Session[] = [];
const warnings: string[] = [];
const asked: StartRequest[] = [];
beforeEach(async () => {
  fixture = await createFixture();
});
afterEach(async () => {
  for (const session of sessions.splice(0)) await session.close();
  warnings.length = 0;
  asked.length = 0;
  await fixture.close();
});

/** Starts n2, a reachable voter, and a server at the leader's address that has the certificate of `leader`. */
async function viaN2(leader: string, client: Tls, via = 'n2'): Promise<Session> {
  const start = async (request: StartRequest) => {
    asked.push(request);
    return aRecord({ n1: 'staged' });
  };
  const there = await fixture.serve({ tls: await tlsFor(fixture.ca, 'node', leader), control: { start } });
  const nodes = () => [
    { nodeId: 'n1', address: unreachable },
    { nodeId: 'n2', address: voter.address },
  ];
  const status: Control['status'] = async () => ({
    cluster: clusterInfo,
    nodes: nodes().map((node) => ({ ...shown, ...node })),
    update: null,
    release: null,
  });
  const voter = await fixture.serve({
    tls: await tlsFor(fixture.ca, 'node', 'n2'),
    addressOf: async (nodeId) => (nodeId === 'n1' ? there.address : null),
    control: {
      status,
      start: async () => {
        throw new ClusterError('not-leader', 'n1 leads', { leader: { nodeId: 'n1', address: unreachable } });
      },
    },
  });
  return sessionBy({ addresses: [voter.address] }, client, via);
}

async function sessionBy(known: { addresses: string[]; nodes?: string[] | undefined }, client: Tls, via?: string) {
  const file = join(fixture.base, 'client.yaml');
  const tls = { ca: String(client.ca), cert: String(client.cert), key: String(client.key) };
  writeFileSync(file, stringify({ ...known, tls }));
  const warn = (text: string): void => void warnings.push(text);
  const deps = { env: {}, clock: jumpingClock(), transfer: {} as Transfer, warn };
  const session = await connectSession(file, deps, via);
  sessions.push(session);
  return session;
}

const clusterInfo = {
  id: 'c1',
  leader: 'n1',
  epoch: 1,
  raftLeader: 'n1',
  term: 1,
  voters: 2,
  healthyVoters: 2,
  quorum: 2,
};
const shown: Omit<NodeStatusView, 'nodeId' | 'address'> = {
  role: 'voter',
  status: 'active',
  release: null,
  trial: null,
  incarnation: 'i',
  healthy: true,
  reasons: [],
  lastSeenMsAgo: 1,
};
const quiet = { stdout: async () => undefined, stderr: async () => undefined };
const never = new AbortController().signal;
const n1 = { nodeId: 'n1', address: unreachable };

it("a leader reached with --via sees the client's own certificate", async () => {
  const session = await viaN2('n1', fixture.operator);
  await session.control.start({ by: '' });
  expect(asked).toMatchObject([{ by: 'operator/ann' }]);
  const task = { argv: ['sh', '-c', 'exit 3'], timeoutMs: 5_000 };
  await expect(session.exec(n1, task, quiet, never)).resolves.toMatchObject({ exitCode: 3 });
});

it('a session with --via rejects another node that answers for the leader', async () => {
  const session = await viaN2('w2', fixture.operator);
  await expect(session.control.start({ by: '' })).rejects.toThrow('the server is w2, not n1');
  expect(asked).toEqual([]);
});

it('a viewer is denied a --via tunnel and gets the reason', async () => {
  const session = await viaN2('n1', await tlsFor(fixture.ca, 'viewer', 'tv'));
  await expect(session.control.start({ by: '' })).rejects.toMatchObject({ code: 'denied' });
  await expect(session.exec(n1, { argv: ['id'], timeoutMs: 1_000 }, quiet, never)).rejects.toThrow();
  expect(warnings.join()).toContain('viewer tv may not call /claudecluster.v1.ClusterService/Tunnel');
});

it.each([
  ['names its nodes rejects any other node', ['n1'], 'the server is w2, not n1'],
  ['names no nodes, as older files do, accepts any node', undefined, null],
])('a client configuration that %s', async (_, nodes, refusal) => {
  const status: Control['status'] = async () => ({ cluster: clusterInfo, nodes: [], update: null, release: null });
  const there = await fixture.serve({ tls: await tlsFor(fixture.ca, 'node', 'w2'), control: { status } });
  const session = await sessionBy({ addresses: [there.address], nodes }, fixture.operator);
  const response = session.control.status();
  if (refusal === null) await expect(response).resolves.toMatchObject({ cluster: clusterInfo });
  else await expect(response).rejects.toThrow(refusal);
});

it('--via with an unknown node fails and lists the known nodes', async () => {
  await expect(viaN2('n1', fixture.operator, 'n7')).rejects.toMatchObject({
    code: 'not-found',
    detail: { seen: 'n1, n2' },
  });
});
