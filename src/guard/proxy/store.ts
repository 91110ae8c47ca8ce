/** Stores sites, and turns them into this boot's records and PEM files. No result or error contains a private key. */
import { createHash } from 'node:crypto';
import { rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { createDisk, type Disk, orElse, readOrEmpty, removeDurable, writeTextAtomic } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import { certificateContext, type SealedCertificate, type Site } from '../../ports/proxy.ts';
import { createServiceBase } from '../../services/base-directory.ts';
import type { SiteCommands } from '../../services/messages.ts';
import { isPublicKey } from '../../services/secrets/format.ts';
import { readHostKey } from '../../services/secrets/host-key.ts';
import { readRevision } from '../../services/secrets/revisions.ts';
import { openSecret, wrapKey } from '../../services/secrets/seal.ts';
import { isPeerCertificate, isRestricted, isSite, parseLogin } from '../../services/site.ts';
import { ensurePeerKey, leafExpiry, leafId, pemOf, preparePeer, storePeerCertificate } from './certificates.ts';
import {
  baseOf,
  cookieFile,
  type ProxyHost,
  type ProxyPaths,
  type ProxySetup,
  passwordFile,
  readRecord,
  servedNames,
  siteFile,
  siteStamp,
  storedNames,
  writeIfChanged,
  writeRecord,
} from './files.ts';
import { cookieOf } from './login-cookie.ts';
import { digestOf } from './render.ts';
import { syncProxy, withProxyLock, writeProxyFiles } from './sync.ts';

const lockWaitMs = 30_000;

/** After a move, 0.9.0 and earlier releases have stored the certificate that hosts share in `original`. */
type StoredCertificate = SealedCertificate & { original?: SealedCertificate };

interface OpenedCertificate {
  /** With the data key for this host alone. */
  sealed: SealedCertificate;
  /** Returns it for the site of this service. */
  storedFor(service: string): SealedCertificate;
  pem: string;
  dataKey: Buffer;
}

/** Returns null if the key is not for this host, or if the pair is damaged. */
function openCertificate(paths: ProxyPaths, name: string, given: SealedCertificate): OpenedCertificate | null {
  const { domain, id, chain, key, sealedFor = name } = given;
  const hostKey = orElse(() => readHostKey(paths.keyFile), null);
  const opened = hostKey && orElse(() => openSecret(certificateContext(sealedFor, domain), key, hostKey), null);
  const pem = opened && leafId(chain) === id ? pemOf(chain, opened.value) : null;
  if (hostKey === null || opened === null || pem === null) return null;
  const keys = { [hostKey.publicKey]: key.keys[hostKey.publicKey] ?? '' };
  const sealed = { domain, id, chain, key: { name: key.name, box: key.box, keys } };
  const storedFor = (service: string): SealedCertificate => (service === sealedFor ? sealed : { ...sealed, sealedFor });
  return { sealed, storedFor, pem, dataKey: opened.dataKey };
}

/** `missing` has the domains whose newest certificate the host could not open. */
type StoredSite = Site & { missing: string[] };

/**
 * The checksum shows damage that leaves valid JSON, such as a changed letter in a domain. The key
 * `restricted` survives such damage to `access`.
 */
const storedText = (site: StoredSite): string =>
  `${JSON.stringify({ [isRestricted(site) ? 'restricted' : 'site']: site, checksum: digestOf(JSON.stringify(site)) })}\n`;

function readStored(
  paths: ProxyPaths,
  name: string,
): { site: StoredSite; isIntact: boolean; isDoubtful: boolean } | null {
  const text = readOrEmpty(siteFile(paths, name)) ?? '';
  const { restricted, site = restricted }: Record<string, StoredSite> = orElse(() => JSON.parse(text) ?? {}, {});
  if (!isSite(site) || !Array.isArray(site.missing)) return null;
  const isIntact = storedText(site) === text;
  return { site, isIntact, isDoubtful: !isIntact && restricted !== undefined };
}

type Parts = Pick<Site, 'routes' | 'access' | 'secrets' | 'uses' | 'host' | 'requestTimeoutMs'>;

/** Returns only these fields. */
const partsOf = ({ routes, access, secrets, uses, host, requestTimeoutMs }: Parts): Parts =>
  JSON.parse(JSON.stringify({ routes, access, secrets, uses, host, requestTimeoutMs }));

function removeLogin(paths: ProxyPaths, service: string): void {
  rmSync(cookieFile(paths, service), { force: true });
  rmSync(passwordFile(paths, service), { force: true });
}

/** Writes the hash of the site's password, and its cookie. Returns the reason if the host cannot check the password. */
function preparePassword(paths: ProxyPaths, service: string, { access, secrets = '' }: Parts): string | undefined {
  const name = access?.password;
  const secret = orElse(() => {
    const sealed = readRevision(baseOf(paths, service), secrets)?.find((one) => one.name === name);
    return sealed ? openSecret(service, sealed, readHostKey(paths.keyFile)) : null;
  }, null);
  const login = parseLogin(secret?.value ?? '');
  if (secret !== null && login !== null) {
    const hash = createHash('sha256').update(login).digest('hex').toUpperCase();
    writeIfChanged(passwordFile(paths, service), hash);
    writeIfChanged(cookieFile(paths, service), `${hash} ${cookieOf(secret)}`);
    return undefined;
  }
  removeLogin(paths, service);
  if (name === undefined) return undefined;
  const why = secret === null ? 'has not reached this host' : 'does not have the form user:password';
  return `visitors get 503, because the secret ${name} ${why}; run \`claudecluster secrets set ${service} ${name}\``;
}

/** @param domain Default: all of the site */
export const openStored = (paths: ProxyPaths, name: string, domain?: string): OpenedCertificate[] =>
  (readStored(paths, name)?.site.certificates ?? [])
    .filter((one) => one.domain === (domain ?? one.domain))
    .flatMap((one: StoredCertificate) => openCertificate(paths, name, one.original ?? one) ?? []);

/** Writes the record and the PEM files of a stored site, and leaves out what is damaged. */
function prepareSite(paths: ProxyPaths, name: string): void {
  const stamp = siteStamp(paths, name);
  if (stamp === '') {
    writeRecord(paths, `${name}.site`, null);
    removeLogin(paths, name);
    return;
  }
  const stored = readStored(paths, name);
  // The record of this boot still has the routing of a site that has become unreadable.
  // Damage may have widened the rules of a restricted one.
  const known = (stored?.isDoubtful ? null : stored?.site) ?? readRecord(paths, `${name}.site`);
  const parts = partsOf(known ?? {});
  const closed = preparePassword(paths, name, parts);
  const {
    digest = '',
    domains = [],
    forwardTo = [],
    acceptFrom = [],
    challenges = [],
    maintenance,
    hold,
  } = known ?? {};
  const opened = openStored(paths, name);
  const [expiresAt] = opened.map(({ sealed }) => leafExpiry(sealed.chain)).sort();
  const certificates = opened.map(({ sealed: { domain, chain }, pem }) => {
    const file = `${digestOf(`${name} ${domain} ${chain}`)}.pem`;
    writeIfChanged(join(paths.dir, file), pem);
    return { domain, file };
  });
  const isMissing = (domain: string): boolean =>
    stored === null ||
    stored.site.missing.includes(domain) ||
    (stored.site.certificates.some((one) => one.domain === domain) &&
      !certificates.some((one) => one.domain === domain));
  writeRecord(paths, `${name}.site`, {
    ...{ digest, domains, forwardTo, acceptFrom, challenges, certificates, stamp },
    ...parts,
    ...(closed && { closed }),
    ...(known?.redirects && { redirects: known.redirects }),
    ...(maintenance && { maintenance }),
    ...(hold && { hold }),
    ...(expiresAt && { expiresAt }),
    missing: domains.filter(isMissing),
    storedAtMs: statSync(siteFile(paths, name)).mtimeMs,
    ...(stored?.isIntact !== true && { problem: `${siteFile(paths, name)} is damaged; the leader sends it again` }),
  });
}

function storeSite(paths: ProxyPaths, name: string, site: Site, disk: Disk): string[] {
  const { digest, domains, redirects, acceptFrom } = site;
  if (domains.length === 0 && site.uses === undefined) {
    removeDurable(siteFile(paths, name), disk);
    return [];
  }
  const missing: string[] = [];
  const certificates = [...new Set(domains)].flatMap((domain) => {
    const given = site.certificates.find((one) => one.domain === domain);
    // The previous certificate serves until the host can open a newer one. After a move, another site has it.
    const own =
      (given && openCertificate(paths, name, given)) ??
      openStored(paths, name, domain)[0] ??
      storedNames(paths).flatMap((other) => openStored(paths, other, domain))[0];
    if (given !== undefined && own?.sealed.id !== given.id) missing.push(domain);
    return own?.storedFor(name) ?? [];
  });
  const forwardTo = site.forwardTo.map(({ nodeId, host, port }) => ({ nodeId, host, port }));
  const challenges = site.challenges.map(({ domain, thumbprint }) => ({ domain, thumbprint }));
  const closed = site.maintenance && { maintenance: { message: site.maintenance.message } };
  const parts = partsOf(site.v ? site : (readStored(paths, name)?.site ?? readRecord(paths, `${name}.site`) ?? {}));
  const names = { domains, ...(redirects && { redirects }), ...parts };
  const states = { ...closed, ...(site.hold && { hold: site.hold }) };
  const text = storedText({ digest, ...names, forwardTo, acceptFrom, certificates, challenges, missing, ...states });
  if (text !== readOrEmpty(siteFile(paths, name))) {
    createServiceBase(baseOf(paths, name), disk);
    writeTextAtomic(siteFile(paths, name), text, disk);
  }
  return missing;
}

type Handlers = {
  [C in keyof SiteCommands]: (
    host: ProxyHost,
    name: string,
    request: SiteCommands[C]['request'],
    disk: Disk,
  ) => Promise<SiteCommands[C]['result']>;
};

const handlers: Handlers = {
  async site(host, name, { site }, disk) {
    if (!isSite(site)) throw new ClusterError('usage', 'the site is invalid or too large');
    const peerKey = ensurePeerKey(host);
    const missing = storeSite(host, name, site, disk);
    prepareSite(host, name);
    preparePeer(host);
    await applyStored(host);
    const closed = readRecord(host, `${name}.site`)?.closed;
    return { missing, peerKey, ...(closed && { closed }) };
  },
  async shareCertificates(host, name, { publicKey }) {
    if (!isPublicKey(publicKey)) throw new ClusterError('usage', 'invalid host key');
    const keys = openStored(host, name).map(({ sealed, dataKey }) => [sealed.id, wrapKey(dataKey, publicKey)]);
    return { keys: Object.fromEntries(keys) };
  },
  async peerCertificate(host, _name, { peer }) {
    if (!isPeerCertificate(peer)) throw new ClusterError('usage', 'the certificate is invalid or too large');
    storePeerCertificate(host, peer);
    preparePeer(host);
    await applyStored(host);
    return null;
  },
};

/** A refusal may come from a damaged file of any service, so all of them are written again for a second attempt. */
async function applyStored(host: ProxyHost, reload: 'retry' | 'always' = 'retry'): Promise<void> {
  if ((await syncProxy(host, { reload })) === null) return;
  prepareAll(host);
  const refusal = await syncProxy(host, { reload });
  if (refusal !== null) throw refusal;
}

function prepareAll(paths: ProxyPaths): void {
  for (const name of new Set([...storedNames(paths), ...servedNames(paths)])) prepareSite(paths, name);
  preparePeer(paths);
}

/**
 * The request is untrusted. Afterwards the caller starts or stops the proxy, as `isProxyNeeded` says.
 * Throws ClusterError 'usage', 'refused', 'disk' or 'unavailable'.
 * @param disk creates the service's base directory and its stored site
 */
export function applySiteCommand<C extends keyof SiteCommands>(
  host: ProxyHost,
  name: string,
  command: C,
  request: SiteCommands[C]['request'],
  disk: Disk = createDisk(),
): Promise<SiteCommands[C]['result']> {
  return withProxyLock(host, lockWaitMs, () => handlers[command](host, name, request, disk));
}

/** Writes all of HAProxy's files from the stored sites. Call it before each start. Throws ClusterError. */
export function prepareProxy(host: ProxyHost, setup: ProxySetup): Promise<void> {
  return withProxyLock(host, lockWaitMs, () => {
    writeRecord(host, 'setup', setup);
    prepareAll(host);
    writeProxyFiles(host);
    writeRecord(host, 'failure', null);
  });
}

/**
 * Replaces the worker, also with a new binary, and keeps all connections. Throws ClusterError.
 * @param setup new settings with the same listeners. Default: those of the start
 */
export function reloadProxy(host: ProxyHost, setup?: ProxySetup): Promise<void> {
  return withProxyLock(host, lockWaitMs, () => {
    if (setup !== undefined) writeRecord(host, 'setup', setup);
    // After an upgrade, the files of this boot are those of the previous package.
    prepareAll(host);
    return applyStored(host, 'always');
  });
}

/** For the removal of a service. Afterwards the caller stops the proxy unless `isProxyNeeded`. Throws ClusterError. */
export async function removeSite(host: ProxyHost, name: string): Promise<void> {
  const hasSite = siteStamp(host, name) !== '' || readRecord(host, `${name}.site`) !== null;
  if (!hasSite && readRecord(host, `${name}.route`) === null) return;
  await withProxyLock(host, lockWaitMs, async () => {
    removeDurable(siteFile(host, name));
    prepareSite(host, name);
    writeRecord(host, `${name}.route`, null);
    await syncProxy(host);
  });
}
