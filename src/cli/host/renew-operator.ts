/** Renews the certificate and trusted CAs of a client configuration, before it expires or during a CA rotation. */
import { parseDocument } from 'yaml';
import { createRequest } from '../../api/ca.ts';
import { isPem } from '../../api/pem-files.ts';
import { loadTls, nextKey } from '../../api/tls.ts';
import { fingerprint } from '../../api/trust.ts';
import { lifetimeOf } from '../../api/validity.ts';
import { createDisk, renameDurable, writeTextAtomic } from '../../base/files.ts';
import { inlineConfig } from '../../base/inline-config.ts';
import { readUserText } from '../../base/user-text.ts';
import { type Context, withSession } from '../../client/context.ts';
import { loadClientConfig } from '../../config/client.ts';
import { ClusterError } from '../../errors.ts';

const dayMs = 86_400_000;

/**
 * Replaces the certificate and key in place. An operator's new certificate has the same lifetime as the old one; other
 * roles keep their expiry date. Returns the identity and the expiry date. Throws ClusterError 'usage' for a node's
 * configuration, and 'denied' for a page session.
 */
export async function renewOperator(
  ctx: Context,
  file: string,
  disk = createDisk(),
): Promise<{ name: string; until: string }> {
  if (file === inlineConfig) {
    const next = 'save it as a file, renew that with --config FILE, and update the variable';
    throw new ClusterError('usage', 'cannot renew the configuration inside CLAUDECLUSTER_CONFIG', { next });
  }
  const { tls } = loadClientConfig(file);
  const own = loadTls(tls);
  const { role, name } = own.identity;
  if (role === 'node') {
    const next =
      "for the node, run claudecluster certs renew; for an operator, pass that operator's file with --config FILE";
    throw new ClusterError('usage', `${file} is a node's configuration`, { next });
  }
  const { issuedMs, endsMs } = lifetimeOf(own.cert);
  const days = Math.max(1, Math.round((endsMs - issuedMs) / dayMs));
  const { csr, keyPem } = await createRequest();
  const { certificate = '', ca = '' } = await withSession(ctx, { config: file }, async ({ control }) =>
    role === 'operator'
      ? control.changeMembers({ do: 'certify', name, role, days, csr, renews: fingerprint(String(own.cert)) }, ctx.user)
      : control.openSession({ csr, renews: true }, { role, name, fingerprint: '' }),
  );
  const fresh = { ca, cert: certificate, key: keyPem };
  if (isPem(tls.cert)) {
    const document = parseDocument(readUserText(file));
    for (const [key, pem] of Object.entries(fresh)) document.setIn(['tls', key], pem);
    writeTextAtomic(file, document.toString(), disk, 0o600);
  } else {
    // Two files cannot change atomically. Readers pick the key that matches, so a valid pair survives any crash.
    writeTextAtomic(tls.key, own.key, disk, 0o600); // An earlier renewal may have crashed before the rename.
    writeTextAtomic(tls.ca, ca, disk, 0o644);
    writeTextAtomic(nextKey(tls.key), keyPem, disk, 0o600);
    writeTextAtomic(tls.cert, certificate, disk, 0o644);
    renameDurable(nextKey(tls.key), tls.key, disk);
  }
  return { name: `${role}/${name}`, until: new Date(lifetimeOf(certificate).endsMs).toISOString() };
}
