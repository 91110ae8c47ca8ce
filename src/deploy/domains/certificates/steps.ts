/** Carries out the steps of plan-certificate.ts that need a CA or the hosts. Each returns the record to store. */
import { isIP } from 'node:net';
import { asClusterError, ClusterError } from '../../../errors.ts';
import { type Acme, AcmeError, type CertificateFacts, type CheckProblem } from '../../../ports/certificates.ts';
import type { NodeInfo } from '../../../ports/membership.ts';
import { certificateContext } from '../../../ports/proxy.ts';
import type { SealedSecret } from '../../../ports/services.ts';
import type { Compare } from '../../../ports/store.ts';
import { sealSecret } from '../../../services/secrets/seal.ts';
import { isOnline } from '../../hosts.ts';
import { findRecipients } from '../../secrets/hosts.ts';
import type { SiteDelivery } from '../ports.ts';
import {
  type CertificateInput,
  dayMs,
  failureAfter,
  isRenewal,
  minuteMs,
  obtainedMax,
  overrulesCheck,
  type Problem,
  renewalTime,
  type Step,
} from './plan-certificate.ts';
import { pollCa } from './poll-ca.ts';
import type { CertificateRecord, StoredCertificate } from './stored.ts';
import { type CertificateDeps, type OpenVoterKey, validFor } from './voter-keys.ts';

export interface Attempt extends CertificateInput {
  hosts: NodeInfo[];
  epoch: number;
  fence(): Promise<Compare>;
  signal: AbortSignal;
}

/** Throws ClusterError only if this leader must stop. Any other failure is in the record. Null deletes the record. */
export type RunStep = (step: Step, attempt: Attempt) => Promise<CertificateRecord | null>;

const localDays = 365;
/** Time for the CA's replicas to show a request of an earlier attempt. */
const settleMs = 10_000;
const recordsMax = 10;
/** How long a host without the site excuses a failed check. It may still be fetching the first release. */
const lateProxyMs = 5 * minuteMs;

export function createStepRunner(deps: CertificateDeps, delivery: SiteDelivery, openKey: OpenVoterKey): RunStep {
  const { clock, logger, certificatePorts: ports } = deps;
  let client: { id: string; acme: Acme } | null = null;

  const acmeFor = async (directory: string, { settings, fence, signal }: Attempt): Promise<Acme> => {
    const { id: account, privateKey: key } = await openKey('account', fence);
    const id = `${account} ${settings.revision} ${directory}`;
    const { email, caBundle } = settings;
    if (client?.id !== id) client = { id, acme: ports.acme({ directory, email, caBundle, key }, signal) };
    return client.acme;
  };

  /** The leader keeps no copy that it can read. */
  const sealForHosts = async ({ record: { service, domain }, hosts }: Attempt, key: string): Promise<SealedSecret> => {
    const publicKeys = (await findRecipients(deps, service, hosts)).map(({ publicKey }) => publicKey);
    return sealSecret(certificateContext(service, domain), 'key', key, publicKeys);
  };

  /** Returns an online host that cannot answer it yet. Throws if none can. */
  const deliverChallenge = async ({ record: { service }, hosts, epoch }: Attempt): Promise<NodeInfo | undefined> => {
    const ready = new Set(await delivery.deliver(service, epoch));
    if (ready.size === 0) throw notReady(service, `no proxy of ${service} can answer the CA yet`);
    return hosts.find((host) => isOnline(host) && !ready.has(host.nodeId));
  };

  const signLocal = async (attempt: Attempt): Promise<CertificateRecord> => {
    const { domain } = attempt.record;
    const ca = await openKey('local', attempt.fence);
    const { chain, privateKey } = await ports.pki.signLocal(ca, domain, validFor(localDays, attempt.nowMs));
    const key = await sealForHosts(attempt, privateKey);
    return withCertificate(attempt, await ports.pki.inspect(chain, domain), { key, source: 'local', authority: ca.id });
  };

  const prepareOrder = async (directory: string, attempt: Attempt): Promise<CertificateRecord> => {
    const { record, settings, epoch, nowMs } = attempt;
    const { domain } = record;
    const { id: account } = await openKey('account', attempt.fence);
    if (record.challenge !== account) return { ...record, challenge: account };
    const late = await deliverChallenge(attempt);
    const check = { domain, thumbprint: account, resolver: settings.resolver, port: settings.checkPort ?? 80 };
    const problems = settings.skipCheck ? [] : await ports.checkDomain(check, attempt.signal);
    const [ok, isCertain] = [problems.length === 0, problems.some((one) => one.isCertain)];
    const mayWait = !record.certificate && !record.overrule && nowMs - (record.failure?.sinceMs ?? nowMs) < lateProxyMs;
    if (!ok && late && mayWait) throw notReady(record.service, `the proxy on ${late.nodeId} cannot answer the CA yet`);
    const dns = { ok, atMs: nowMs, records: ok ? [] : recordsFor(domain, attempt.hosts) };
    if (!ok && !overrulesCheck(attempt, isCertain))
      return { ...record, dns, failure: failureAfter(attempt, wrongDns(record, problems)) };
    if (!ok) logger.info({ domain, epoch, problems }, 'the check of the domain failed, ordering anyway');
    const overruled = ok ? record.overruled : { atMs: nowMs };
    const { csr, privateKey } = await ports.pki.createRequest(domain);
    const order = { directory, account, epoch, csr, key: await sealForHosts(attempt, privateKey) };
    // The wait for a proxy or for DNS is over. A failure stays if it spaces the orders or has been notified.
    const failure = record.failure?.refusals || record.overruled || record.alerted ? record.failure : undefined;
    return { ...record, order, failure, overruled, overrule: undefined, dns: settings.skipCheck ? undefined : dns };
  };

  const createOrder = async (directory: string, attempt: Attempt): Promise<CertificateRecord> => {
    const { record } = attempt;
    const { domain, order, certificate } = record;
    if (order === undefined) return record;
    const acme = await acmeFor(directory, attempt);
    // The CA may have accepted an earlier request whose answer was never stored.
    const mayExist = order.epoch !== attempt.epoch || record.failure !== undefined;
    const replaces = certificate?.authority === directory ? certificate.renewalId : null;
    const url = await pollCa(clock, attempt.signal, async () => {
      await attempt.fence();
      const found = mayExist ? await acme.findOrder(domain) : null;
      return { result: found ?? (await acme.createOrder(domain, replaces)) };
    });
    return { ...record, order: { ...order, url } };
  };

  /** The CA has the state of the order, so any leader can continue from its URL. */
  const advanceOrder = async (directory: string, attempt: Attempt): Promise<CertificateRecord> => {
    const { record, signal } = attempt;
    const { order } = record;
    if (order?.url === undefined) return record;
    const acme = await acmeFor(directory, attempt);
    const { url, csr, key } = order;
    // Let's Encrypt shows a challenge as pending while it validates it, and a replica may show a finalized order as
    // ready. A second finalization would fail the order, so each request is sent once.
    const sent = new Set<string>();
    let mayBeFinalized = order.epoch !== attempt.epoch || record.failure !== undefined;
    const chain = await pollCa(clock, signal, async () => {
      const state = await acme.readOrder(url);
      if (state.next === 'download') return { result: await acme.download(state.url) };
      const mustSettle = mayBeFinalized && state.next === 'finalize';
      mayBeFinalized = false;
      if (mustSettle) return { retryAfterMs: settleMs };
      if (state.next === 'answer' && !sent.has('answer')) await deliverChallenge(attempt);
      await attempt.fence();
      if (state.next === 'wait' || sent.has(state.next)) return { retryAfterMs: state.retryAfterMs ?? null };
      if (state.next === 'answer') await acme.answer(state.url);
      const retryAfterMs = state.next === 'finalize' ? await acme.finalize(state.url, csr) : null;
      sent.add(state.next);
      return { retryAfterMs };
    });
    const facts = await ports.pki.inspect(chain, record.domain, csr).catch((thrown) => {
      const { code, message } = asClusterError(thrown);
      throw code === 'refused' ? new AcmeError(code, message) : thrown;
    });
    return withCertificate(attempt, facts, { key, source: 'acme', authority: directory, askAtMs: 0 });
  };

  const askRenewal = async (directory: string, attempt: Attempt): Promise<CertificateRecord> => {
    const { record, nowMs } = attempt;
    const { certificate, domain } = record;
    if (certificate === undefined) return record;
    const askAfter = (ms: number, renewAtMs = certificate.renewAtMs): CertificateRecord => ({
      ...record,
      certificate: { ...certificate, renewAtMs, askAtMs: nowMs + Math.min(Math.max(ms, minuteMs), dayMs) },
    });
    try {
      const { renewalId } = certificate;
      const window = renewalId === null ? null : await (await acmeFor(directory, attempt)).renewalWindow(renewalId);
      return askAfter(window === null ? dayMs : (window.retryAfterMs ?? dayMs / 4), renewalTime(certificate, window));
    } catch (thrown) {
      logger.info(
        { domain, error: asClusterError(thrown).message },
        'no renewal window from the CA, asking again later',
      );
      return askAfter(Math.max(60 * minuteMs, (thrown instanceof AcmeError && thrown.retryAfterMs) || 0));
    }
  };

  const withCa = {
    'prepare-order': prepareOrder,
    'create-order': createOrder,
    'advance-order': advanceOrder,
    'ask-renewal': askRenewal,
  };
  return async (step, attempt) => {
    if (step.do === 'store') return step.record;
    try {
      return await (step.do === 'sign-local' ? signLocal(attempt) : withCa[step.do](step.directory, attempt));
    } catch (thrown) {
      const error = asClusterError(thrown);
      if (error.code === 'stale-epoch' || attempt.signal.aborted) throw error;
      return withFailure({ ...attempt, nowMs: Date.parse(clock.wallIso()) }, problemOf(error, attempt.record));
    }
  };
}

function withCertificate(
  { record, nowMs }: Attempt,
  facts: CertificateFacts,
  origin: Pick<StoredCertificate, 'key' | 'source' | 'authority' | 'askAtMs'>,
): CertificateRecord {
  const { kind, service, domain, dns, alerted } = record;
  const certificate = { ...facts, ...origin, renewAtMs: renewalTime(facts, null) };
  const obtainedMs = [...record.obtainedMs, nowMs].slice(-obtainedMax);
  // The CA has disproved a failed check.
  return { kind, service, domain, certificate, dns: dns?.ok ? dns : undefined, obtainedMs, alerted };
}

function withFailure(attempt: Attempt, problem: Problem): CertificateRecord {
  const { record } = attempt;
  if (!problem.isRefusal) return { ...record, failure: failureAfter(attempt, problem) };
  if (record.overruled === undefined || record.dns?.ok !== false || isRenewal(attempt))
    return { ...record, order: undefined, failure: failureAfter(attempt, problem) };
  // `overrulesCheck` spaces these orders. The checks continue meanwhile, so that the leader soon notices a repair.
  const failure = failureAfter(attempt, { ...problem, isRefusal: false });
  return { ...record, order: undefined, overruled: { ...record.overruled, refusal: problem.seen }, failure };
}

/** By the type of the CA's problem. */
const remedies = new Map([
  ['caa', 'allow this CA in the CAA records of the domain'],
  ['dns', 'correct the public DNS records of the domain'],
  ['connection', 'open port 80 to the CA, in every firewall and NAT router'],
  ['unauthorized', 'check the DNS records, and that any CDN passes /.well-known/acme-challenge/ to port 80'],
]);

function problemOf(error: ClusterError, { domain }: CertificateRecord): Problem {
  const { code, message, detail } = error;
  const seen = detail.seen === undefined ? message : `${message}: ${detail.seen}`;
  if (!(error instanceof AcmeError)) return { seen, next: detail.next ?? "see the leader's log" };
  const { type, retryAfterMs } = error;
  if (code === 'refused') {
    const remedy = remedies.get(type) ?? 'remove the cause, if the CA names one';
    return { seen, next: `${remedy}; then run: claudecluster domains renew ${domain}`, isRefusal: true, retryAfterMs };
  }
  const next =
    type === 'rateLimited'
      ? "the leader tries again when the CA's limit allows it"
      : 'the leader tries again; if this lasts, check its connection to the CA and `claudecluster domains settings`';
  return { seen, next, retryAfterMs };
}

const notReady = (service: string, message: string): ClusterError =>
  new ClusterError('unavailable', message, { next: `claudecluster services ${service}` });

const wrongDns = ({ service, domain, overruled }: CertificateRecord, problems: CheckProblem[]): Problem => ({
  seen:
    `${domain} does not lead to the proxies of ${service}: ${problems.map(({ text }) => text).join('; ')}` +
    (overruled?.refusal === undefined ? '' : `. The last order failed too: ${overruled.refusal}`),
  next:
    `point every A and AAAA record of ${domain} to a host of ${service}, and open port 80. ` +
    'Behind a CDN or NAT, pass /.well-known/acme-challenge/ to that port instead, ' +
    `and order despite this check: claudecluster domains renew ${domain}`,
});

/** The lines of a zone file. A name has either addresses or one alias. */
function recordsFor(domain: string, hosts: NodeInfo[]): string[] {
  const targets = [...new Set(hosts.flatMap((host) => host.publicAddresses ?? []))];
  const addresses = targets.filter((one) => isIP(one) !== 0).slice(0, recordsMax);
  if (addresses.length === 0) return targets.slice(0, 1).map((name) => `${domain}. CNAME ${name}.`);
  return addresses.map((address) => `${domain}. ${isIP(address) === 6 ? 'AAAA' : 'A'} ${address}`);
}
