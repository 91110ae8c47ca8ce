/** Assembles what the leader needs to obtain the certificates of domains. */
import { createAcme } from '../../adapters/acme.ts';
import { checkDomain } from '../../adapters/acme-check.ts';
import { isInstalled } from '../../config/node.ts';
import { letsEncrypt } from '../../deploy/domains/certificates/api.ts';
import type { CertificatePorts } from '../../ports/certificates.ts';
import type { Store } from '../../ports/store.ts';
import { domainPki } from '../certificates/domain-pki.ts';
import { createVault } from '../certificates/vault.ts';
import type { NodeContext } from './context.ts';

export function composeCertificatePorts({ config, boot }: NodeContext, store: Store): CertificatePorts {
  return {
    // A cluster of `dev up` must not contact a public CA unasked.
    defaultDirectory: isInstalled(config) ? letsEncrypt : null,
    acme: createAcme,
    checkDomain,
    pki: domainPki,
    vault: createVault(store, boot.data),
  };
}
