/** The leader's `Certificates` on a store in memory, with the service `shop` on the hosts h1 and h2. */
import { keys } from '../../src/base/store-keys.ts';
import { append, lastNotifications } from '../../src/cluster/notifications/outbox.ts';
import { memoryStore } from '../../src/cluster/testing/memory-store.ts';
import { createCertificates } from '../../src/deploy/domains/certificates/certificates.ts';
import { readRecord } from '../../src/deploy/domains/certificates/stored.ts';
import type { CertificatePorts } from '../../src/ports/certificates.ts';
import type { Clock } from '../../src/ports/clock.ts';
import type { Logger } from '../../src/ports/logger.ts';
import type { NodeInfo } from '../../src/ports/membership.ts';
import { certificateContext } from '../../src/ports/proxy.ts';
import type { Store } from '../../src/ports/store.ts';
import type { ServiceAgents } from '../../src/services/messages.ts';
import { createKeyPair, openSecret } from '../../src/services/secrets/seal.ts';

export async function certificateCluster(clock: Clock, portsOf: (store: Store) => CertificatePorts) {
  const memory = memoryStore();
  await append(memory.store, null, { update: { id: '', after: 0, ended: true }, told: {}, members: null }, [], '');
  const hostKeys = { h1: createKeyPair(), h2: createKeyPair() };
  const hosts = Object.keys(hostKeys).map(
    (nodeId, index) =>
      ({ nodeId, role: 'voter', status: 'active', publicAddresses: [`192.0.2.${index + 1}`] }) as unknown as NodeInfo,
  );
  const agents = (({ nodeId }: { nodeId: 'h1' }) => ({
    call: async () => ({ publicKey: hostKeys[nodeId].publicKey }),
  })) as unknown as ServiceAgents;
  const logged: string[] = [];
  const log = (fields: object, message: string): void => void logged.push(`${message} ${JSON.stringify(fields)}`);
  const logger: Logger = { debug: log, info: log, warn: log, error: log, child: () => logger };
  /** The thumbprints that the proxies answer with, by domain. */
  const challenges = new Map<string, string>();
  /** The hosts whose proxy has the site. */
  const proxies = new Set(['h1', 'h2']);
  let wanted: string[] = [];
  let epochs = 0;

  /** Begins a new epoch. The former leader is not told. */
  const elect = (store: Store = memory.store, certificatePorts = portsOf(store)) => {
    const epoch = ++epochs;
    memory.put(keys.epoch, String(epoch));
    const deliver = async (): Promise<string[]> => {
      const find = await certificates.read();
      challenges.clear();
      for (const { challenge } of wanted.map((domain) => find('shop', domain)))
        if (challenge !== undefined) challenges.set(challenge.domain, challenge.thumbprint);
      return [...proxies];
    };
    const deps = { store, agents, clock, logger, selfNodeId: 'h1', certificatePorts };
    const certificates = createCertificates(deps, { deliver });
    const ending = new AbortController();
    const tend = (...domains: string[]): void => {
      wanted = domains;
      certificates.tend(
        domains.map((domain) => ({ domain, service: 'shop', hosts })),
        hosts,
        epoch,
        ending.signal,
      );
    };
    return { certificates, epoch, tend, stop: () => ending.abort() };
  };

  const recordOf = async (domain: string) => (await readRecord(memory.store, 'shop', domain)).record;
  return {
    memory,
    hosts,
    logged,
    challenges,
    proxies,
    elect,
    recordOf,
    /** The private key as h2 decrypts it. */
    async keyOf(domain: string): Promise<string | undefined> {
      const key = (await recordOf(domain)).certificate?.key;
      return key && openSecret(certificateContext('shop', domain), key, hostKeys.h2)?.value;
    },
    notifications: async () => (await lastNotifications(memory.store, 100)).toReversed(),
  };
}
