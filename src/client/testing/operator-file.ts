import { stringify } from 'yaml';
import { createCa, issueCert } from '../../api/ca.ts';

/** Returns the text that `operator create` prints in a new cluster with one voter. */
export async function operatorFileOf(clusterId: string, settings: object = {}): Promise<string> {
  const ca = await createCa(clusterId);
  const { certPem, keyPem } = await issueCert(ca, { role: 'operator', name: 'ann', days: 30 });
  const tls = { ca: ca.certPem, cert: certPem, key: keyPem };
  return stringify({ addresses: ['10.0.0.1:7420'], nodes: ['host1'], ...settings, tls });
}
