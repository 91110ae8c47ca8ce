/** The setting `proxy` of a node's config.yaml. Root reads it too, so this file uses only Node.js builtins. */
import { isIP } from 'node:net';
import { dirname, join } from 'node:path';
import { hostAndPort, isLoopback, isNetwork } from '../base/address.ts';
import { isRecord, readFields } from '../base/strict-fields.ts';
import { ClusterError } from '../errors.ts';
import { defaultProxySettings, type ProxySettings } from '../ports/proxy.ts';

const trustedMax = 200;

export const isPort = (value: unknown): value is number =>
  Number.isInteger(value) && Number(value) > 0 && Number(value) < 65_536;

/** On an installed host: the settings that last worked. @param services the parent of the base directories */
export const lastSettingsFile = (services: string): string => join(services, '.proxy-settings.json');

/** Where the proxy listens for HTTP, also before its start in this boot. Never throws. @param base of any service */
export function readProxyHttp(base: string): string | undefined {
  const { http } = readFields(lastSettingsFile(dirname(base)));
  return isListenAddress(http) ? http : undefined;
}

function isListenAddress(value: unknown): value is string {
  if (typeof value !== 'string' || !/^(\[[\da-f:]+\]|[\d.]*):[1-9]\d*$/i.test(value)) return false;
  const { host, port } = hostAndPort(value);
  return isPort(port) && (value.startsWith(':') || isIP(host) === (value.startsWith('[') ? 6 : 4));
}

/** @param value the parsed YAML below `proxy`, or undefined. Throws ClusterError 'config'. */
export function parseProxySettings(value: unknown): ProxySettings {
  const invalid = (field: string, seen: unknown, wanted: string): ClusterError =>
    new ClusterError('config', `${field} must be ${wanted}`, {
      seen: JSON.stringify(seen),
      next: 'correct config.yaml',
    });
  const fields = value ?? {};
  if (!isRecord(fields) || Object.keys(fields).some((key) => !['listen', 'trusted', 'peerPort'].includes(key)))
    throw invalid('proxy', value, 'a mapping with listen, trusted or peerPort');
  const { listen, peerPort = hostAndPort(defaultProxySettings.peer).port } = fields;
  if (listen !== undefined && !isListenAddress(listen))
    throw invalid(
      'proxy.listen',
      listen,
      'an IP address and a port, such as 127.0.0.1:8080, or :8080 for all addresses',
    );
  // Only a program on this host can be in front of a loopback address.
  const { trusted = listen !== undefined && isLoopback(hostAndPort(listen).host) ? ['127.0.0.0/8', '::1'] : [] } =
    fields;
  if (!Array.isArray(trusted) || trusted.length > trustedMax || !trusted.every(isNetwork))
    throw invalid('proxy.trusted', trusted, `a list of at most ${trustedMax} networks, such as 10.0.0.0/8`);
  const { http, https } = listen === undefined ? defaultProxySettings : { http: listen, https: null };
  if (!isPort(peerPort) || [http, https].some((address) => address?.endsWith(`:${peerPort}`)))
    throw invalid('proxy.peerPort', peerPort, 'a port that the proxy does not use for HTTP or HTTPS');
  return { http, https, peer: `:${peerPort}`, trusted };
}

/** Debian packages that start a unit of the same name on port 80 or 443. */
export const webServers = ['apache2', 'caddy', 'h2o', 'lighttpd', 'mini-httpd', 'nginx', 'openresty', 'sslh'];
