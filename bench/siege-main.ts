/** The load generator of bench/siege.ts: handshakes that never complete, and viewers that call without pause. */
import { readFileSync } from 'node:fs';
import { connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { issueCert } from '../src/api/ca.ts';
import { createChannel } from '../src/api/channel.ts';
import { loadCa } from '../src/api/pem-files.ts';
import { loadProto } from '../src/api/proto.ts';
import { type Tls, tlsFromPem } from '../src/api/tls.ts';
import { hostAndPort } from '../src/base/address.ts';

export interface SiegeOptions {
  /** Directory of the CA that issues the viewers' certificates. */
  ca: string;
  /** gRPC addresses. Each gets `handshakes` pending handshakes and one connection per viewer. */
  voters: string[];
  handshakes: number;
  viewers: number;
  /** Calls at once on each viewer's connection to each voter. */
  calls: number;
}

/** Totals since the process started. */
export interface SiegeCounts {
  /** Handshakes started. */
  begun: number;
  answered: number;
  refused: number;
}

/** Delay before a dropped client reconnects, ms. */
const backMs = 1_000;

const counts: SiegeCounts = { begun: 0, answered: 0, refused: 0 };

/** Holds one handshake open and reconnects when it is dropped. */
async function holdOpen(address: string): Promise<never> {
  for (;;) {
    counts.begun += 1;
    await new Promise((resolve) => {
      const socket = connect(hostAndPort(address));
      socket.on('error', () => undefined);
      socket.on('close', resolve);
      socket.resume();
    });
    await sleep(backMs);
  }
}

async function ask(address: string, tls: Tls, calls: number): Promise<void> {
  const channel = createChannel(address, tls);
  const { GetStatus } = loadProto().cluster;
  const again = async (): Promise<never> => {
    for (;;) {
      try {
        await channel.unary(GetStatus, {}, { timeoutMs: 30_000 });
        counts.answered += 1;
      } catch {
        counts.refused += 1;
        await sleep(backMs);
      }
    }
  };
  await Promise.all(Array.from({ length: calls }, again));
}

async function main({ ca: dir, voters, handshakes, viewers, calls }: SiegeOptions): Promise<void> {
  process.on('disconnect', () => process.exit(0)); // the parent has exited
  process.on('message', () => process.send?.(counts));
  const ca = await loadCa(dir);
  for (let number = 0; number < viewers; number += 1) {
    const issued = await issueCert(ca, { role: 'viewer', name: `v${number}`, days: 1 });
    const tls = tlsFromPem({ ca: ca.certPem, cert: issued.certPem, key: issued.keyPem });
    for (const address of voters) void ask(address, tls, calls);
  }
  for (const address of voters) for (let n = 0; n < handshakes; n += 1) void holdOpen(address);
  process.send?.('begun');
}

await main(JSON.parse(readFileSync(process.argv[2] ?? '', 'utf8')) as SiegeOptions);
