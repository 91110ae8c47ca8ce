/** The names of a service's secrets, as commands and tools show them. The cluster gives no client their values. */
import type { SecretsView } from '../../deploy/service-api.ts';
import { namesText } from '../../project/manifest/field-types.ts';
import { type Line, line, table } from '../render/text.ts';
import type { Session } from '../session.ts';
import { noteLine } from './plan-text.ts';

export interface SecretList {
  service: string;
  /** `hidesEnv`: the committed release has that name under `env`. */
  secrets: (SecretsView['secrets'][number] & { hidesEnv?: true })[];
}

/** Throws ClusterError. */
export async function readSecretList({ services }: Session, service: string): Promise<SecretList> {
  const [view, envNames] = await Promise.all([
    services.secrets(service),
    services.envNames(service).catch((): string[] => []),
  ]);
  return {
    service,
    secrets: view.secrets.map((one) => (envNames.includes(one.name) ? { ...one, hidesEnv: true } : one)),
  };
}

export function secretListLines({ service, secrets }: SecretList): Line[] {
  if (secrets.length === 0)
    return [line(`${service} has no secrets. Set one with: claudecluster secrets set ${service} KEY`)];
  const hiding = secrets.filter(({ hidesEnv }) => hidesEnv).map(({ name }) => name);
  const conflicts = hiding.length === 0 ? [] : [noteLine(describeConflict(service, hiding))];
  const rows = secrets.map(({ name, setAt, setBy }) => [line(name), line(setAt.replace(/\.\d+Z$/, 'Z')), line(setBy)]);
  return [...table(['KEY', 'SET', 'BY'], rows), ...conflicts];
}

export function describeConflict(service: string, names: string[]): string {
  const [secret, it] = names.length === 1 ? ['secret hides', 'it'] : ['secrets hide', 'them'];
  const conflict = `\`env\` in the manifest also sets ${namesText(names, names.length)}. The ${secret} ${it}, so a deployment that changes ${it} is refused`;
  return `${conflict}. Remove ${it} from \`env\`, or run \`claudecluster secrets remove ${service} ${names.join(' ')}\``;
}
