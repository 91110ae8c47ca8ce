/** The self-signed certificate of the other methods' proxies, in /etc/site of their hosts. */
import { cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Host } from '../../../test/hosts/support/host.ts';
import type { App } from './apps.ts';
import type { Site } from './site.ts';

const dir = '/etc/site';

export async function createCertificate({ hosts }: Site, { domain }: App): Promise<void> {
  const [first, ...others] = hosts as [Host, ...Host[]];
  const key = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-noenc', '-keyout', `${dir}/key.pem`];
  const names = ['-subj', `/CN=${domain}`, '-addext', `subjectAltName=DNS:${domain}`];
  await first.ok(['mkdir', '-p', dir]);
  await first.ok(['openssl', 'req', '-x509', ...key, ...names, '-out', `${dir}/cert.pem`]);
  for (const { root } of others) cpSync(join(first.root, dir), join(root, dir), { recursive: true });
}

export const readCertificate = ({ hosts }: Site): string =>
  readFileSync(join((hosts[0] as Host).root, dir, 'cert.pem'), 'utf8');
