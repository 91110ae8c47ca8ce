/**
 * HTTP proxies, as the environment names them. undici's `EnvHttpProxyAgent` cannot replace this file: it ignores networks
 * in `no_proxy`, and opens no tunnel for gRPC.
 */
import { request } from 'node:http';
import { BlockList, isIP, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { hostAndPort } from './address.ts';

/** As in curl, the lower-case variable wins, and an empty one disables the proxy. */
const readProxyVariable = (env: NodeJS.ProcessEnv, name: string): string =>
  (env[name] ?? env[name.toUpperCase()] ?? '').trim();

const defaultPorts: Record<string, string> = { 'http:': '80', 'https:': '443' };

/**
 * Returns the proxy for `url`, or null. Its scheme defaults to http://. Throws if the variable is not a valid address.
 */
export function proxyFor(url: URL, env: NodeJS.ProcessEnv): URL | null {
  const name = url.protocol === 'https:' ? 'https_proxy' : 'http_proxy';
  const proxy = readProxyVariable(env, name);
  if (proxy === '' || isExcluded(url, readProxyVariable(env, 'no_proxy'))) return null;
  const address = proxy.includes('://') ? proxy : `http://${proxy}`;
  // The value may hold a password, so the error does not repeat it.
  if (!URL.canParse(address) || !/^https?:/.test(address))
    throw new Error(`${name} is not the address of an HTTP proxy`);
  return new URL(address);
}

/** `no_proxy` lists domains, addresses and networks such as 10.0.0.0/8, each with an optional port. `*` matches all. */
function isExcluded(url: URL, noProxy: string): boolean {
  const host = url.hostname.replace(/^\[|\]$/g, '').toLowerCase();
  const port = url.port || defaultPorts[url.protocol];
  return noProxy.split(/[\s,]+/).some((entry) => {
    if (entry === '*') return true;
    const [, name = entry, wantedPort = port] = /^(\[.*\]|[^:]*):(\d+)$/.exec(entry) ?? [];
    const wanted = name.replace(/^\[|\]$|^\*?\./g, '').toLowerCase();
    if (wanted === '' || wantedPort !== port) return false;
    return isIP(host) ? isWithin(host, wanted) : host === wanted || host.endsWith(`.${wanted}`);
  });
}

function isWithin(address: string, network: string): boolean {
  const [base = '', bits] = network.split('/');
  const version = isIP(base);
  const width = version === 6 ? 128 : 32;
  const prefix = Number(bits ?? width);
  if (version === 0 || !(Number.isInteger(prefix) && prefix >= 0 && prefix <= width)) return false;
  const family = (ip: string): 'ipv4' | 'ipv6' => (isIP(ip) === 6 ? 'ipv6' : 'ipv4');
  const list = new BlockList();
  list.addSubnet(base, prefix, family(base));
  return list.check(address, family(address));
}

/** Returns the value of an authorization header for the user and password in the URL, or null if it has none. */
export function basicLogin({ username, password }: URL): string | null {
  if (username + password === '') return null;
  return `Basic ${Buffer.from([username, password].map(decodeURIComponent).join(':')).toString('base64')}`;
}

/** Returns host:port, without the password. */
export const proxyAddress = ({ hostname, port, protocol }: URL): string =>
  `${hostname}:${port || defaultPorts[protocol]}`;

/**
 * Sends CONNECT, and returns a socket that leads to `address`. Throws an Error with the proxy's status if it refuses.
 * @param socket a new connection to the proxy
 */
export function connectThrough(proxy: URL, socket: Socket, address: string, timeoutMs: number): Promise<Socket> {
  const { host } = hostAndPort(proxyAddress(proxy));
  const createConnection = (): Socket =>
    proxy.protocol === 'https:' ? connectTls({ socket, host, ...(isIP(host) ? {} : { servername: host }) }) : socket;
  return new Promise((resolve, reject) => {
    const login = basicLogin(proxy);
    const headers = { host: address, connection: 'keep-alive', ...(login && { 'proxy-authorization': login }) };
    const asking = request({ method: 'CONNECT', path: address, headers, createConnection });
    const fail = (error: Error): void => {
      clearTimeout(timer);
      socket.destroy();
      reject(error);
    };
    const timer = setTimeout(() => fail(new Error(`the proxy did not answer within ${timeoutMs} ms`)), timeoutMs);
    asking.on('error', fail);
    asking.once('connect', ({ statusCode = 0 }, tunnel) => {
      tunnel.on('error', () => {}); // It closes.
      if (statusCode < 200 || statusCode > 299) return fail(new Error(`the proxy answered HTTP ${statusCode}`));
      clearTimeout(timer);
      resolve(tunnel);
    });
    asking.end();
  });
}
