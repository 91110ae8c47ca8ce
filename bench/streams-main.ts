/**
 * The load generator of bench/streams.ts. Each synthetic worker has its own identity, connection and stream, and
 * reports at every heartbeat.
 */
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import pMap from 'p-map';
import { issueCert } from '../src/api/ca.ts';
import { loadCa } from '../src/api/pem-files.ts';
import { loadProto } from '../src/api/proto.ts';
import { tlsFromPem } from '../src/api/tls.ts';
import { connectVoter } from '../src/api/voter-client.ts';
import type { NodeRecord } from '../src/cluster/members/records.ts';
import { asClusterError } from '../src/errors.ts';

export interface StreamsOptions {
  /** Directory of the CA that issues their certificates. */
  ca: string;
  /** gRPC addresses of the voters. The workers are spread evenly over them. */
  voters: string[];
  /** Node IDs, one per stream. */
  workers: string[];
  heartbeatMs: number;
  leaseMs: number;
  /** The release that the workers report. */
  release: NonNullable<NodeRecord['release']>;
}

/** Totals since the last 'count' message. */
export interface Counts {
  sent: number;
  /** Not answered within one heartbeat, for whatever reason. */
  late: number;
  /** The longest time until one was answered, ms. */
  slowestMs: number;
  /** The error of the last failed report, or ''. */
  problem: string;
}

/** Limits concurrent handshakes, because one process performs all of them. */
const atOnce = 16;
const patientMs = 30_000;
const lifeMs = 3_600_000;

async function main({ ca: dir, voters, workers, heartbeatMs, leaseMs, release }: StreamsOptions): Promise<void> {
  const counts: Counts = { sent: 0, late: 0, slowestMs: 0, problem: '' };
  const [ca, proto] = [await loadCa(dir), loadProto()];
  // Uses the keepalive of a real worker.
  const settings = { keepaliveMs: leaseMs / 4, connectTimeoutMs: patientMs };

  const attach = async (nodeId: string, index: number): Promise<void> => {
    const issued = await issueCert(ca, { role: 'node', name: nodeId, days: 1 });
    const tls = tlsFromPem({ ca: ca.certPem, cert: issued.certPem, key: issued.keyPem });
    const voter = connectVoter(proto, voters[index % voters.length] ?? '', tls, settings);
    const stream = await voter.attach(patientMs, lifeMs);
    const record: NodeRecord = {
      nodeId,
      address: '127.0.0.1:1', // Unused: voters do not call a healthy worker.
      role: 'worker',
      status: 'active',
      incarnation: `${nodeId}-1`,
      seq: 0,
      release,
      trial: null,
      healthy: true,
      protocol: { min: 1, max: 3 },
      leaseId: '',
      heartbeatMs,
      leaseMs,
      memberId: null,
    };
    const report = async (): Promise<void> => {
      record.seq += 1;
      counts.sent += 1;
      const beganMs = performance.now();
      const late = setTimeout(() => {
        counts.late += 1;
      }, heartbeatMs);
      try {
        await stream.report({ ...record });
        clearTimeout(late);
        counts.slowestMs = Math.max(counts.slowestMs, performance.now() - beganMs);
      } catch (thrown) {
        counts.problem = asClusterError(thrown).message;
      }
    };
    await report();
    // Spread the reports over the interval, as with workers that started independently.
    void sleep((index / workers.length) * heartbeatMs).then(() => setInterval(report, heartbeatMs));
  };

  process.on('disconnect', () => process.exit(0)); // the parent has exited
  process.on('message', (message) => {
    if (message === 'count') Object.assign(counts, { sent: 0, late: 0, slowestMs: 0, problem: '' });
    if (message === 'tell') process.send?.(counts);
  });
  await pMap(workers, attach, { concurrency: atOnce });
  process.send?.('attached');
}

// The options come in a file, because a thousand node IDs would clutter the process list.
await main(JSON.parse(readFileSync(process.argv[2] ?? '', 'utf8')) as StreamsOptions);
