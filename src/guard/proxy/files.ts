/**
 * Drives HAProxy on one host (design/traffic.md), for systemd and for the supervisor of `dev up`. Builtins only.
 * - store.ts: the leader's commands, and the files before a start. Only it and certificates.ts handle private keys
 * - route.ts: the guard's `ServiceProxy`
 * - counters.ts, counters-socket.ts, access-log.ts: what the proxy reports about requests
 * - sync.ts: derives HAProxy's files from the records, and applies the difference through control.ts
 * - render.ts: the configuration, from frontends.ts, backends.ts, maps.ts, health-script.ts and wait-script.ts
 * - assets.ts, compression.ts, gate.ts: its rules for the fields `assets`, `compress`, `access`, `routes` and `uses`
 * - direct-post.ts: its rules for a POST without the hop
 * - location.ts: its rules for redirects that name the port of a process
 * - services/site.ts, services/proxy-settings.ts: validation
 *
 * This file has the paths, and the records of this boot. The records contain no key, so the daemon may read them.
 */
import { mkdirSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { isDiskFull, namesIn, orElse, quietly, readOrEmpty } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { checkServiceName, isServiceName } from '../../base/service-names.ts';
import type { Clock } from '../../ports/clock.ts';
import type { ProxySettings, Site } from '../../ports/proxy.ts';
import type { SiteSummary } from '../../ports/services.ts';
import type { Route } from '../service/ports.ts';

export interface ProxyPaths {
  /** HAProxy's working directory, with its sockets and the decrypted keys. Only HAProxy and the writer may enter it. */
  dir: string;
  /** The records of this boot, best on a tmpfs. It is created if it is missing. The daemon must be able to read it. */
  records: string;
  /** The parent of the services' base directories. */
  services: string;
  /** The host key. The proxy's own key and certificate are stored beside it. */
  keyFile: string;
  /** The socket with the counters, and the pipe of the access log. Only the daemon may open them, and neither takes commands. */
  counters: string;
  accessLog: string;
}

export interface ProxyHost extends ProxyPaths {
  clock: Pick<Clock, 'nowMs' | 'sleep'>;
  /** Whether HAProxy's master process exists, even if it is not ready yet. It must not wait for a start. */
  isRunning(): boolean | Promise<boolean>;
}

/** In HAProxy's notation: `fd@5`, `127.0.0.1:8080`, or the path of a socket. */
export interface ProxyBinds {
  /** It must be `admin.sock` in `dir`, as HAProxy's `-S` must be `master.sock` there. */
  admin: string;
  /** HAProxy creates this socket and connects to it. No other program may reach it. */
  hop: string;
  /** They lead to the paths of the same names. The log is always a descriptor. */
  counters: string;
  accessLog: string;
  http: string;
  https: string | null;
  peer: string;
}

export interface ProxySetup {
  settings: ProxySettings;
  binds: ProxyBinds;
}

/** For an HAProxy that opens its own sockets: its arguments, in the working directory `dir`. */
export const haproxyArguments = ['-W', '-db', '-S', 'unix@master.sock', '-f', 'haproxy.cfg'];

/** For an HAProxy that opens its own sockets. */
export const ownPaths = (dir: string): Pick<ProxyPaths, 'dir' | 'counters' | 'accessLog'> => ({
  dir,
  counters: join(dir, 'counters.sock'),
  accessLog: join(dir, 'access-log'),
});

/** For an HAProxy that opens its own sockets, and gets `openLogPipe` as descriptor 3. */
export function ownBinds({ http, https, peer }: ProxySettings): ProxyBinds {
  const bind = (address: string): string => (address.startsWith(':') ? `::${address}` : address);
  return {
    admin: 'unix@admin.sock',
    hop: 'unix@hop.sock',
    counters: 'unix@counters.sock',
    accessLog: 'fd@3',
    http: bind(http),
    https: https && bind(https),
    peer: bind(peer),
  };
}

/** A site as the proxy serves it. */
export interface SiteRecord extends Omit<Site, 'certificates'> {
  /** The names of the PEM files in `dir`. They change with the content. */
  certificates: { domain: string; file: string }[];
  missing: string[];
  /** As in `SiteSummary`. */
  expiresAt?: string;
  /** Size and time of the stored file, which show that it has changed since. */
  stamp: string;
  /** Wall clock. Of two sites that list a domain, the later one gets it. */
  storedAtMs: number;
  problem?: string;
  /** Why its `access` cannot be enforced. */
  closed?: string;
}

export interface RouteRecord extends Route {
  /** No instance is going to start on this host. */
  isIdle: boolean;
}

export interface PeerRecord {
  /** Identifies the certificate. */
  id: string;
  summary: NonNullable<SiteSummary['peer']>;
}

interface HostRecords {
  setup: ProxySetup;
  peer: PeerRecord;
  /** The last change did not reach HAProxy. `refused` identifies the configuration that it did not load. */
  failure: { problem: string; refused?: string };
}
type Records = HostRecords & { [name: `${string}.site`]: SiteRecord; [name: `${string}.route`]: RouteRecord };

/** Returns null if the record is missing or damaged. Only this folder writes records, so their fields are trusted. */
export function readRecord<N extends keyof Records>({ records }: ProxyPaths, name: N): Records[N] | null {
  const record = orElse(() => JSON.parse(readOrEmpty(join(records, `${name}.json`)) ?? 'null'), null);
  // The package of 0.9.0 records the domains of a restricted site under that name.
  return record?.restricted ? { ...record, domains: record.restricted } : record;
}

/** null removes the record. Throws errno errors. */
export function writeRecord<N extends keyof Records>({ records }: ProxyPaths, name: N, value: Records[N] | null): void {
  const path = join(records, `${name}.json`);
  if (value === null) rmSync(path, { force: true });
  else writeIfChanged(path, JSON.stringify(value), 0o644);
}

/** The services that have a site in this boot, sorted. */
export function servedNames({ records }: ProxyPaths): string[] {
  const names = namesIn(records).map((file) => /^(.+)\.site\.json$/.exec(file)?.[1]);
  return names.filter(isServiceName).sort();
}

/** Throws errno errors. */
export function createDirectories({ dir, records }: ProxyPaths): void {
  mkdirSync(records, { recursive: true, mode: 0o755 });
  mkdirSync(dir, { recursive: true, mode: 0o700 });
}

/**
 * Replaces a file of this boot, which needs no fsync. A full disk has no room for a second copy, so the file is then
 * overwritten in place, and empty lines cover the rest of the old text. Throws errno errors.
 */
export function writeIfChanged(path: string, text: string, mode = 0o640): void {
  const before = readOrEmpty(path);
  if (before?.trimEnd() === text.trimEnd()) return;
  const tmp = join(dirname(path), `.${basename(path)}.new`);
  try {
    writeFileSync(tmp, text, { mode });
    renameSync(tmp, path);
  } catch (error) {
    quietly(() => rmSync(tmp));
    if (!isDiskFull(error) || before === null) throw error;
    writeFileSync(path, text.padEnd(before.length, '\n'), { flag: 'r+' });
  }
}

export const baseOf = ({ services }: ProxyPaths, name: string): string => join(services, checkServiceName(name));

/** The stored site. Its keys are encrypted for this host. */
export const siteFile = (paths: ProxyPaths, name: string): string =>
  join(nodePaths(baseOf(paths, name)).data, 'site.json');

/** A weak password can be guessed from its hash, so that is kept like a key. */
export const passwordFile = ({ dir }: ProxyPaths, name: string): string => join(dir, `${name}.password`);

/** It has the password's hash and the cookie. 0.9.0 takes the cookie only beside the hash in `passwordFile`. */
export const cookieFile = ({ dir }: ProxyPaths, name: string): string => join(dir, `${name}.cookie`);

export function readLogin(paths: ProxyPaths, name: string): { password: string; cookie: string } {
  const password = readOrEmpty(passwordFile(paths, name)) ?? '';
  const [madeFor, cookie = ''] = (readOrEmpty(cookieFile(paths, name)) ?? '').split(' ');
  return { password, cookie: madeFor === password ? cookie : '' };
}

/** '' if the service has no stored site. */
export function siteStamp(paths: ProxyPaths, name: string): string {
  const stats = orElse(() => statSync(siteFile(paths, name)), null);
  return stats === null ? '' : `${stats.size}:${stats.mtimeMs}`;
}

/** The services that have a stored site, even a damaged one. */
export function storedNames(paths: ProxyPaths): string[] {
  return namesIn(paths.services).filter((name) => isServiceName(name) && siteStamp(paths, name) !== '');
}

/** The proxy must run exactly while this is true. It changes with `applySiteCommand` and `removeSite`. */
export const isProxyNeeded = (paths: ProxyPaths): boolean => storedNames(paths).length > 0;

/**
 * `HostProxy.site`. The digest is '' while the proxy may not serve the stored site, so that the leader sends it again,
 * which repairs its files and repeats the change.
 */
export function readSite(paths: ProxyPaths, name: string): { domains: string[]; summary: SiteSummary } | null {
  if (!isServiceName(name)) return null;
  const stamp = siteStamp(paths, name);
  const site = readRecord(paths, `${name}.site`);
  if (site === null) return stamp === '' ? null : { domains: [], summary: { digest: '' } };
  const problem = site.problem ?? site.closed ?? readRecord(paths, 'failure')?.problem;
  const peer = readRecord(paths, 'peer')?.summary;
  const summary: SiteSummary = {
    digest: problem === undefined && stamp === site.stamp ? site.digest : '',
    ...(site.missing.length > 0 && { missing: site.missing }),
    ...(site.expiresAt && { expiresAt: site.expiresAt }),
    ...(peer && { peer }),
    ...(problem !== undefined && { problem }),
  };
  return { domains: site.domains, summary };
}
