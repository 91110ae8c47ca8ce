/**
 * Derives HAProxy's files from the records, and brings a running HAProxy to the same state. It always compares with what
 * HAProxy reports, so any call completes the work of a process that was killed.
 */
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { errno, isDiskFull, quietly } from '../../base/files.ts';
import { tryLock, unlockInBackground } from '../../base/lock.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { assetsRoot, readKeptAssets } from '../../services/assets.ts';
import { askWorker, reload } from './control.ts';
import {
  createDirectories,
  type ProxyHost,
  readLogin,
  readRecord,
  servedNames,
  writeIfChanged,
  writeRecord,
} from './files.ts';
import { isCertificateFile, type ProxyMap, parseBackend, type ServedService } from './maps.ts';
import { digestOf, luaScript, type Rendered, render } from './render.ts';
import { leavingMark } from './wait-script.ts';

export interface SyncOptions {
  /** 'retry' also tries a configuration that HAProxy has refused before. Default: only if the text is new. */
  reload?: 'always' | 'retry';
}

/** Two entries of routes.map name the state of everything else, so a change of a route reads only that small map. */
const sitesMark = ':sites';
const peerMark = ':peer';
/** The only map that HAProxy changes by itself. */
const healthMap = 'health.map';

/** Runs `work` under the proxy's one lock. Throws ClusterError, with 'disk' for errno errors. */
export async function withProxyLock<T>(host: ProxyHost, waitMs: number, work: () => T | Promise<T>): Promise<T> {
  try {
    createDirectories(host);
    using _lock = await takeLock(host, waitMs);
    return await work();
  } catch (thrown) {
    throw asProxyError(thrown);
  }
}

export function asProxyError(thrown: unknown): ClusterError {
  if (!/^E[A-Z]+$/.test(errno(thrown))) return asClusterError(thrown);
  const detail = { seen: errno(thrown), next: 'free up disk space or make the disk writable' };
  return new ClusterError('disk', "cannot write the proxy's files", detail, thrown);
}

async function takeLock({ dir, clock }: ProxyHost, waitMs: number): Promise<Disposable | null> {
  const until = clock.nowMs() + waitMs;
  for (;;) {
    try {
      const lock = tryLock(join(dir, 'lock'), 'proxy');
      if (lock.held) return { [Symbol.dispose]: () => unlockInBackground(lock) };
      const detail = { seen: `process ${lock.by?.pid} has held its lock for ${waitMs / 1000}s`, next: 'try again' };
      if (clock.nowMs() >= until) throw new ClusterError('unavailable', 'the proxy is busy', detail);
    } catch (error) {
      // A rollback matters more than the lock, and the next call repairs what a race leaves behind.
      if (isDiskFull(error)) return null;
      throw error;
    }
    await clock.sleep(10);
  }
}

const mapText = (map: ProxyMap): string => [...map].map(([key, value]) => `${key} ${value}\n`).join('');

/** Returns null before the first `prepareProxy` of this boot. Needs the lock. Throws errno errors. */
export function writeProxyFiles(host: ProxyHost): Rendered | null {
  const setup = readRecord(host, 'setup');
  if (setup === null) return null;
  const services = servedNames(host).flatMap((name): ServedService[] => {
    const site = readRecord(host, `${name}.site`);
    const assetPrefixes = readKeptAssets(assetsRoot(host.services), name)
      .flatMap(({ prefixes }) => prefixes)
      .sort();
    const login = site?.access && readLogin(host, name);
    return site === null ? [] : [{ name, site, ...login, assetPrefixes, route: readRecord(host, `${name}.route`) }];
  });
  const peer = readRecord(host, 'peer');
  const rendered = render({ ...setup, services, peer });
  const { routes, sites, certificates, config } = rendered;
  if (setup.binds.https === null) certificates.clear();
  routes.set(sitesMark, digestOf(mapText(sites) + mapText(certificates))).set(peerMark, peer?.id ?? 'none');
  const files = {
    ...(!existsSync(join(host.dir, healthMap)) && { [healthMap]: '' }),
    'wait.lua': luaScript,
    'certificates.list': mapText(certificates),
    'sites.map': mapText(sites),
    'routes.map': mapText(routes),
    'haproxy.cfg': config,
  };
  for (const [file, text] of Object.entries(files)) writeIfChanged(join(host.dir, file), text);
  const inUse = new Set(services.flatMap(({ site }) => site.certificates.map(({ file }) => file)));
  for (const file of readdirSync(host.dir))
    if (isCertificateFile(file) && !inUse.has(file)) rmSync(join(host.dir, file));
  return rendered;
}

/** Makes the leader send the sites again, which repeats the change. Never throws. */
export function noteFailure(host: ProxyHost, { message, detail }: ClusterError, refused?: string): void {
  const problem = `${message}${detail.seen ? ` (${detail.seen})` : ''}${detail.next ? `; ${detail.next}` : ''}`;
  quietly(() => writeRecord(host, 'failure', { problem, ...(refused !== undefined && { refused }) }));
}

/**
 * Needs the lock. Returns the refusal if HAProxy keeps its previous configuration, in which routes and certificates
 * still change. Throws ClusterError 'unavailable' or 'disk'.
 */
export async function syncProxy(host: ProxyHost, options: SyncOptions = {}): Promise<ClusterError | null> {
  try {
    let rendered = writeProxyFiles(host);
    let refusal = await applyIfRunning(host, rendered, options);
    // A process that gave up on the lock meanwhile has recorded its route, and the note of its failure may be gone now.
    for (let next = writeProxyFiles(host); stateOf(next) !== stateOf(rendered); next = writeProxyFiles(host)) {
      rendered = next;
      refusal = await applyIfRunning(host, rendered, {});
    }
    return refusal;
  } catch (thrown) {
    const error = asProxyError(thrown);
    // A proxy that has stopped meanwhile starts with the files.
    if (error.code === 'unavailable' && !(await host.isRunning())) return null;
    noteFailure(host, error);
    throw error;
  }
}

const stateOf = (rendered: Rendered | null): string => (rendered ? rendered.configId + mapText(rendered.routes) : '');

async function applyIfRunning(
  host: ProxyHost,
  rendered: Rendered | null,
  options: SyncOptions,
): Promise<ClusterError | null> {
  if (rendered === null || !(await host.isRunning()) || (await apply(host, rendered, options))) {
    writeRecord(host, 'failure', null);
    return null;
  }
  const message = 'HAProxy refused its new configuration, and serves the previous one';
  const refusal = new ClusterError('refused', message, { next: "see the proxy's log" });
  noteFailure(host, refusal, rendered.configId);
  return refusal;
}

/** Returns whether HAProxy has all of it. */
async function apply(host: ProxyHost, rendered: Rendered, options: SyncOptions): Promise<boolean> {
  const mayReload = options.reload !== undefined || readRecord(host, 'failure')?.refused !== rendered.configId;
  const isCurrent = (await askWorker(host, 'show info')).includes(`escription: ${rendered.configId}`);
  const mustReload = !isCurrent || options.reload === 'always';
  await saveHealth(host, rendered);
  const isLoaded = !mustReload || (mayReload && (await reload(host)));
  if (await applyAtRuntime(host, rendered)) return isLoaded;
  // A new worker reads from the files what a command could not change.
  return isLoaded && mayReload && (await reload(host));
}

/** The next worker must know which processes are healthy or have been, and HAProxy can write no file. */
async function saveHealth(host: ProxyHost, { routes }: Rendered): Promise<void> {
  const states = [...(await showMap(host, healthMap))].filter(([backend]) => routes.has(parseBackend(backend).service));
  quietly(() => writeIfChanged(join(host.dir, healthMap), mapText(new Map(states))));
}

/** Runs commands that print nothing when they succeed. */
async function runAll(host: ProxyHost, commands: string[]): Promise<boolean> {
  let isDone = true;
  // A line must fit into HAProxy's buffer.
  for (let at = 0; at < commands.length; at += 25)
    if ((await askWorker(host, commands.slice(at, at + 25).join('; '))) !== '') isDone = false;
  return isDone;
}

const rowsOf = (answer: string): string[][] => answer.split('\n').map((line) => line.split(' '));

async function showMap(host: ProxyHost, file: string): Promise<ProxyMap> {
  const rows = rowsOf(await askWorker(host, `show map ${file}`)).filter(([id]) => id?.startsWith('0x'));
  return new Map(rows.map(([, key = '', value = '']) => [key, value]));
}

function mapChanges(file: string, has: ProxyMap, wanted: ProxyMap): string[] {
  const changed = [...wanted].filter(([key, value]) => has.get(key) !== value);
  return [
    ...changed.flatMap(([key, value]) => [
      `${has.has(key) ? 'set' : 'add'} map ${file} ${key} ${value}`,
      ...(file === 'routes.map' ? healthChanges(key, has.get(key), value) : []),
    ]),
    ...[...has.keys()].filter((key) => !wanted.has(key)).map((key) => `del map ${file} ${key}`),
  ];
}

async function applyAtRuntime(host: ProxyHost, rendered: Rendered): Promise<boolean> {
  const has = await showMap(host, 'routes.map');
  has.delete(leavingMark);
  const routes = new Map(rendered.routes);
  const steps = { [sitesMark]: () => applySites(host, rendered), [peerMark]: () => applyPeerCertificate(host) };
  let isDone = true;
  for (const [mark, step] of Object.entries(steps)) {
    if (has.get(mark) === routes.get(mark) || (await step())) continue;
    routes.delete(mark);
    isDone = false;
  }
  return (await runAll(host, mapChanges('routes.map', has, routes))) && isDone;
}

/** The script finds a new process only at its next tick, and a route must hold for the next request. */
function healthChanges(key: string, before: string | undefined, entry: string): string[] {
  const [id, , ...flags] = entry.split('/');
  if (parseBackend(key).upstream === null || before?.startsWith(`${id}/`)) return [];
  return [`set server ${key}.up/app weight ${Number(flags.includes('checked'))}`, `set server ${key}/app health up`];
}

/** A domain gets its new certificate before it loses the old one. */
async function applySites(host: ProxyHost, { certificates, sites }: Rendered): Promise<boolean> {
  const filesIn = async (command: string): Promise<string[]> =>
    rowsOf(await askWorker(host, command)).flatMap(([file = '']) => (isCertificateFile(file) ? file : []));
  const listed = await filesIn('show ssl crt-list certificates.list');
  let isDone = true;
  for (const [file, domain] of certificates) {
    if (listed.includes(file)) continue;
    await askWorker(host, `new ssl cert ${file}`);
    const add = `add ssl crt-list certificates.list <<\n${file} ${domain}\n`;
    if (!(await loadCertificate(host, file)) || !(await askWorker(host, add)).includes('Success')) isDone = false;
  }
  if (!(await runAll(host, mapChanges('sites.map', await showMap(host, 'sites.map'), sites))) || !isDone) return false;
  for (const file of await filesIn('show ssl cert')) {
    if (certificates.has(file)) continue;
    await askWorker(host, `del ssl crt-list certificates.list ${file}`);
    if (!(await askWorker(host, `del ssl cert ${file}`)).includes('deleted!')) isDone = false;
  }
  return isDone;
}

const applyPeerCertificate = (host: ProxyHost): Promise<boolean> =>
  readRecord(host, 'peer') === null ? Promise.resolve(true) : loadCertificate(host, 'peer.pem');

async function loadCertificate(host: ProxyHost, file: string): Promise<boolean> {
  // HAProxy has one transaction, which a killed process may have left open.
  const open = /^\*(\S+\.pem)$/m.exec(await askWorker(host, 'show ssl cert'))?.[1];
  if (open === 'peer.pem' || isCertificateFile(open)) await askWorker(host, `abort ssl cert ${open}`);
  // An empty line ends the payload.
  const pem = readFileSync(join(host.dir, file), 'latin1').replace(/\n+/g, '\n').trim();
  await askWorker(host, `set ssl cert ${file} <<\n${pem}\n`);
  return (await askWorker(host, `commit ssl cert ${file}`)).includes('Success');
}
