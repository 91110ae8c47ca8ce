/**
 * Obtains, stores and renews the certificates of domains on the leader (design/traffic.md). For each domain it reads
 * the record, plans one step, carries it out and stores the result, until nothing is due.
 * - stored.ts: the records in the store
 * - plan-certificate.ts: the next step (pure)
 * - steps.ts: the local CA, the check of a name, and the ACME order
 * - poll-ca.ts: the waits for the CA within one step
 * - alerts.ts: notifications (pure)
 * - voter-keys.ts: the keys of the account and the CAs
 * - api.ts, change.ts, own-certificate.ts: `claudecluster domains`
 */
import { keys } from '../../../base/store-keys.ts';
import { asClusterError } from '../../../errors.ts';
import type { NodeInfo } from '../../../ports/membership.ts';
import { createFence } from '../../../rollout/journal/fence.ts';
import { summaryOf } from '../../hosts.ts';
import type { Certificates, SiteDelivery, WantedDomain } from '../ports.ts';
import { dueAlert } from './alerts.ts';
import {
  type CertificatesView,
  type CertificateView,
  type DomainsChange,
  sourceNotes,
  viewCertificate,
} from './api.ts';
import { applyChange } from './change.ts';
import { type CertificateInput, directoryFor, isLocalName, minuteMs, planCertificate } from './plan-certificate.ts';
import { createStepRunner } from './steps.ts';
import {
  type CertificateRecord,
  createStoredReader,
  newRecord,
  readRecord,
  readSettings,
  recordOp,
  type Stored,
  writeAndNotify,
} from './stored.ts';
import { type CertificateDeps, createVoterKeys, validFor } from './voter-keys.ts';

/** The promises reject with ClusterError. */
export interface LeaderCertificates extends Certificates {
  /** Any voter can answer this. */
  view(): Promise<CertificatesView & { of(service: string, domain: string): CertificateView }>;
  /** For a plan: where the domains without a certificate get one. It contacts no CA. */
  notes(service: string, domains: string[]): Promise<string[]>;
  change(change: DomainsChange, epoch: number): Promise<void>;
}

/** How many domains are worked on at once. Local names have their own places, so that they never wait for a CA. */
const workersMax = 8;
/** An order takes about six steps. More mean that others keep writing the record, so the next round continues. */
const stepsMax = 20;
/** Without any domain, only old records remain to be deleted. */
const unusedPollMs = 60 * minuteMs;
const peerDays = 365;

export function createCertificates(deps: CertificateDeps, delivery: SiteDelivery): LeaderCertificates {
  const { store, clock, logger } = deps;
  const epochs = createFence(store, deps.selfNodeId);
  const readChanges = createStoredReader(store);
  const openKey = createVoterKeys(deps);
  const runStep = createStepRunner(deps, delivery, openKey);
  const wallMs = (): number => Date.parse(clock.wallIso());

  /** All by the record's key in the store. */
  let wanted = new Map<string, WantedDomain>();
  const working = { local: new Set<string>(), acme: new Set<string>() };
  /** The id of the certificate that was reported as lost, by domain. */
  const lost = new Map<string, string>();
  let peerCa: string | null = null;
  let nextUnusedPollMs = clock.nowMs() + unusedPollMs;
  let lastError = '';

  const readStored = async (): Promise<Stored> => {
    const stored = await readChanges();
    peerCa = stored.voterKey('peer')?.id ?? null;
    return stored;
  };

  const logOnce = (thrown: unknown): void => {
    const { code, message, detail } = asClusterError(thrown);
    if (message !== lastError && code !== 'stale-epoch')
      logger.warn({ error: message, next: detail.next }, 'certificates were not checked, retrying');
    lastError = message;
  };

  const inputOf = (record: CertificateRecord, { settings, voterKey }: Stored) => {
    const { service, domain, certificate } = record;
    const hosts = wanted.get(keys.domains.certificate(service, domain))?.hosts;
    const isReported = certificate !== undefined && lost.get(domain) === certificate.id;
    // A user's own certificate cannot be replaced, so it counts as lost only while a host lacks it.
    const lacksIt = (host: NodeInfo): boolean => summaryOf(host, service)?.site?.missing?.includes(domain) === true;
    const isOwnLost = (): boolean => (isReported || record.failure !== undefined) && hosts?.some(lacksIt) === true;
    const input: CertificateInput = {
      record,
      isWanted: hosts !== undefined,
      isLost: certificate?.source === 'own' ? isOwnLost() : isReported,
      settings,
      directory: directoryFor(domain, settings, deps.certificatePorts.defaultDirectory),
      account: voterKey('account')?.id,
      localCa: voterKey('local')?.id,
      nowMs: wallMs(),
    };
    return { ...input, hosts: hosts ?? [] };
  };

  /** Takes one step, or sends one notification. Returns false if neither is due. */
  const advance = async ({ service, domain }: CertificateRecord, epoch: number, signal: AbortSignal) => {
    const fence = () => epochs.read(epoch);
    const [{ record, unchanged }, stored, settings, isLeader] = await Promise.all([
      readRecord(store, service, domain),
      readStored(),
      readSettings(store),
      fence(),
    ]);
    const input = inputOf(record, { ...stored, settings });
    if (!input.isWanted && unchanged.modRevision === 0) return false;
    const step = planCertificate(input);
    if (step === null && dueAlert(record, input.nowMs) === null) return false;

    const after = step === null ? record : await runStep(step, { ...input, epoch, fence, signal });
    if (signal.aborted) return false;
    const alert = after && dueAlert(after, wallMs());
    const op = after === null ? { remove: unchanged.key } : recordOp(alert?.record ?? after);
    // Only the leader of the latest epoch may act (P6).
    if (!(await writeAndNotify(deps, [isLeader, unchanged], [op], alert?.drafts ?? []))) return true;

    const { certificate, failure } = after ?? {};
    if (failure !== undefined && failure.seen !== record.failure?.seen)
      logger.warn({ service, domain, epoch, error: failure.seen, next: failure.next }, 'no new certificate, retrying');
    if (certificate !== undefined && certificate.id !== record.certificate?.id) {
      lost.delete(domain);
      const until = new Date(certificate.untilMs).toISOString();
      logger.info({ service, domain, epoch, issuer: certificate.issuer, until }, 'certificate obtained');
    }
    if (certificate?.id !== record.certificate?.id || after?.challenge !== record.challenge)
      await delivery.deliver(service, epoch);
    return true;
  };

  const work = async (record: CertificateRecord, epoch: number, signal: AbortSignal): Promise<void> => {
    for (let steps = 0; steps < stepsMax && !signal.aborted; steps++)
      if (!(await advance(record, epoch, signal))) return;
  };

  const startDue = async (epoch: number, signal: AbortSignal): Promise<void> => {
    const stored = await readStored();
    const records = new Map(stored.records);
    for (const [key, { service, domain }] of wanted)
      if (!records.has(key)) records.set(key, newRecord(service, domain));
    // The domain that has waited longest comes first, so that failing ones cannot keep all places.
    const lastTryMs = ({ failure }: CertificateRecord): number => failure?.atMs ?? 0;
    for (const [key, record] of [...records].sort(([, one], [, other]) => lastTryMs(one) - lastTryMs(other))) {
      const workers = isLocalName(record.domain) ? working.local : working.acme;
      if (workers.has(key)) continue;
      const input = inputOf(record, stored);
      if (planCertificate(input) === null && dueAlert(record, input.nowMs) === null) continue;
      nextUnusedPollMs = 0;
      if (workers.size >= workersMax) continue;
      workers.add(key);
      void work(record, epoch, signal)
        .catch(logOnce)
        .finally(() => workers.delete(key));
    }
  };

  return {
    tend(domains, _members, epoch, signal) {
      const hadDomains = wanted.size > 0;
      wanted = new Map(domains.map((one) => [keys.domains.certificate(one.service, one.domain), one]));
      if (wanted.size === 0 && !hadDomains && clock.nowMs() < nextUnusedPollMs) return;
      nextUnusedPollMs = clock.nowMs() + unusedPollMs;
      startDue(epoch, signal).catch(logOnce);
    },
    async read() {
      const { records } = await readStored();
      return (service, domain) => {
        const { certificate, challenge } = records.get(keys.domains.certificate(service, domain)) ?? {};
        return {
          ...(certificate && {
            certificate: {
              domain,
              id: certificate.id,
              chain: certificate.chain,
              key: certificate.key,
              ...(certificate.sealedFor && { sealedFor: certificate.sealedFor }),
            },
          }),
          ...(challenge && { challenge: { domain, thumbprint: challenge } }),
        };
      };
    },
    reportLost: (domain, id) => void lost.set(domain, id),
    async issuePeer(nodeId, publicKey, epoch) {
      const ca = await openKey('peer', () => epochs.read(epoch));
      peerCa = ca.id;
      const chain = await deps.certificatePorts.pki.signPeer(ca, nodeId, publicKey, validFor(peerDays, wallMs()));
      return { chain, ca: ca.certificate };
    },
    peerCa: () => peerCa,
    async view() {
      const { settings: all, records, voterKey } = await readStored();
      const { kind: _kind, revision: _revision, ...settings } = all;
      const { defaultDirectory } = deps.certificatePorts;
      const of = (service: string, domain: string): CertificateView =>
        viewCertificate(records.get(keys.domains.certificate(service, domain)) ?? newRecord(service, domain), wallMs());
      return { settings, defaultDirectory, localCa: voterKey('local')?.certificate ?? null, of };
    },
    async notes(service, domains) {
      if (domains.length === 0) return [];
      const { settings, records } = await readStored();
      const isNew = (domain: string): boolean => !records.get(keys.domains.certificate(service, domain))?.certificate;
      return sourceNotes(domains.filter(isNew), settings, deps.certificatePorts.defaultDirectory);
    },
    async change(change, epoch) {
      const fence = () => epochs.read(epoch);
      const hadPeerCa = change.do === 'replace-keys' && (await readStored()).voterKey('peer') !== undefined;
      await applyChange(deps, change, fence);
      // The hosts get new certificates only once there is a CA that differs from theirs.
      if (hadPeerCa) await openKey('peer', fence);
      if (change.do === 'import') delivery.deliver(change.service, epoch).catch(logOnce);
    },
  };
}
