/** Debian's pebble, the ACME test server of Let's Encrypt, with its test DNS server. The DNS knows only what a test adds. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Agent, request } from 'undici';
import { createCa, issueCert } from '../../src/api/ca.ts';
import { freePorts } from './ports.ts';
import { waitFor } from './wait.ts';

export interface PebbleOptions {
  /** An existing directory for its files. */
  dir: string;
  /** Where the CA fetches challenges. */
  httpPort: number;
  /** The IPv4 address on which both servers listen. Default: 127.0.0.1. */
  address?: string;
  /** The words before each command, such as those that enter a network namespace. Default: none. */
  prefix?: string[];
  /** Of the certificates. Default: 90 days. */
  lifeSeconds?: number;
}

export interface Pebble {
  /** As `claudecluster domains settings` stores them. */
  settings: { directory: string; caBundle: string; resolver: string; checkPort: number };
  /** The same as flags of that command. */
  flags: string[];
  /** The root that clients of the certificates must trust, PEM. */
  root: string;
  /** Replaces the A records of a name. */
  setAddresses(domain: string, addresses: string[]): Promise<void>;
  /** What the CA has done so far, from its log. */
  counts(): { orders: number; certificates: number };
  stop(): Promise<void>;
}

export async function startPebble(options: PebbleOptions): Promise<Pebble> {
  const { dir, httpPort, address = '127.0.0.1', prefix = [], lifeSeconds = 90 * 86_400 } = options;
  const [acme = '', management = '', dns = '', dnsManagement = ''] = (await freePorts(4)).map(
    (port) => `${address}:${port}`,
  );
  const ca = await createCa('pebble');
  const { certPem, keyPem } = await issueCert(ca, { role: 'node', name: 'pebble', ips: [address], days: 30 });
  const write = (name: string, text: string): string => {
    writeFileSync(join(dir, name), text);
    return join(dir, name);
  };
  const pebble = {
    listenAddress: acme,
    managementListenAddress: management,
    certificate: write('pebble.pem', certPem),
    privateKey: write('pebble.key', keyPem),
    httpPort,
    certificateValidityPeriod: lifeSeconds,
  };

  let log = '';
  const children: ChildProcess[] = [];
  const start = (...words: string[]): void => {
    const [command = '', ...args] = [...prefix, ...words];
    // It keeps rejecting 5 % of the nonces.
    const env = { PATH: process.env.PATH, PEBBLE_VA_NOSLEEP: '1', PEBBLE_AUTHZREUSE: '0' };
    const child = spawn(command, args, { env, stdio: ['ignore', 'pipe', 'pipe'] });
    const keep = (text: unknown): void => {
      log += text;
    };
    for (const stream of [child.stdout, child.stderr]) stream.on('data', keep);
    children.push(child.on('error', (error) => keep(`${error.message}: install it with \`apt-get install pebble\`\n`)));
  };
  const unused = ['-defaultIPv4=', '-defaultIPv6=', '-http01=', '-https01=', '-tlsalpn01='];
  start('pebble-challtestsrv', ...unused, `-dns01=${dns}`, `-management=${dnsManagement}`);
  start('pebble', '-strict', `-dnsserver=${dns}`, `-config=${write('pebble.json', JSON.stringify({ pebble }))}`);

  const dispatcher = new Agent({ connect: { ca: ca.certPem } });
  const call = async (url: string, body?: object): Promise<string> => {
    const post = body === undefined ? {} : { method: 'POST' as const, body: JSON.stringify(body) };
    const answer = await request(url, { dispatcher, ...post });
    const text = await answer.body.text();
    if (answer.statusCode !== 200) throw new Error(`${url} answered ${answer.statusCode}: ${text}`);
    return text;
  };
  const setAddresses = async (host: string, addresses: string[]): Promise<void> => {
    await call(`http://${dnsManagement}/clear-a`, { host });
    if (addresses.length > 0) await call(`http://${dnsManagement}/add-a`, { host, addresses });
  };
  const stop = async (): Promise<void> => {
    await dispatcher.destroy();
    const running = children.filter(({ pid, exitCode, signalCode }) => pid && exitCode === null && signalCode === null);
    await Promise.all(running.map((child) => child.kill('SIGKILL') && once(child, 'exit')));
  };

  const directory = `https://${acme}/dir`;
  const readRoot = async (): Promise<string> => {
    await Promise.all([call(directory), setAddresses('ready.example', [])]);
    return call(`https://${management}/roots/0`);
  };
  const root = await waitFor('pebble', readRoot, { timeoutMs: 60_000 }).catch(async (cause: unknown) => {
    await stop();
    throw new Error(`pebble did not start: ${log}`, { cause });
  });
  const bundle = write('pebble-ca.pem', ca.certPem);
  const count = (pattern: RegExp): number => log.match(pattern)?.length ?? 0;
  return {
    settings: { directory, caBundle: ca.certPem, resolver: dns, checkPort: httpPort },
    flags: ['--directory', directory, '--ca-bundle', bundle, '--resolver', dns, '--check-port', String(httpPort)],
    root,
    setAddresses,
    counts: () => ({ orders: count(/Added order /g), certificates: count(/Issued certificate serial /g) }),
    stop,
  };
}
