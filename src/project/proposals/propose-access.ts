/** The fields that keep strangers away from a proposed service which is not fit for them (exposures.ts). */
import { suggestsPrivacy } from '../../release/parts.ts';
import { commented, type Section } from './proposal-yaml.ts';

const secret = 'ACCESS_PASSWORD';

interface Audience {
  service: string;
  domain: string[];
  /** Why strangers must not reach it. */
  exposure: string | undefined;
  /** Its port, if its command listens only on loopback. */
  loopbackPort: number | undefined;
}

export function accessSection({ service, domain, exposure, loopbackPort }: Audience): Section {
  const reason = exposure ?? (domain.some(suggestsPrivacy) ? 'Anybody can visit a name under .internal' : undefined);
  if (reason === undefined) return { fields: {}, notes: [] };
  if (domain.length > 0) {
    const note = `${reason}, so the proposal asks for a password. Run \`claudecluster secrets set ${service} ${secret}\`, and enter user:password. Once that no longer holds, \`access: public\` opens it.`;
    return { fields: { access: commented({ password: secret }, reason) }, notes: [note] };
  }
  const orDomain = `a \`domain\` and \`access: {password: ${secret}}\``;
  if (loopbackPort === undefined) {
    const note = `${reason}, so the proposal keeps other machines out. To visit it, replace \`internal\` with ${orDomain}.`;
    return { fields: { internal: commented(true, reason) }, notes: [note] };
  }
  const tunnel = `ssh -L ${loopbackPort}:127.0.0.1:${loopbackPort} HOST`;
  return {
    fields: {},
    notes: [`${reason}, so the proposal listens on loopback. To visit it, run \`${tunnel}\`, or add ${orDomain}.`],
  };
}
