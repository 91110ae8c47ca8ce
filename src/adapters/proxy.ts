/**
 * The proxy variables of the environment. Only requests to addresses outside the cluster ask here: nodes, etcd and hosts that join
 * reach each other directly, whatever the environment says.
 */
import { BlockList, isIP } from 'node:net';

/** As in curl, the lower-case variable wins, and an empty one disables the proxy. */
const read = (env: NodeJS.ProcessEnv, name: string): string => (env[name] ?? env[name.toUpperCase()] ?? '').trim();

const defaultPorts: Record<string, string> = { 'http:': '80', 'https:': '443' };

/**
 * Returns the proxy for `url`, or null. Its scheme defaults to http://. Throws if the variable is not a valid address.
 */
export function proxyFor(url: URL, env: NodeJS.ProcessEnv): URL | null {
  const name = url.protocol === 'https:' ? 'https_proxy' : 'http_proxy';
  const proxy = read(env, name);
  if (proxy === '' || isExcluded(url, read(env, 'no_proxy'))) return null;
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
