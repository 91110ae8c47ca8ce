/** Asks the host once, both for the required variables that it lacks and for those of `env` that it overrides. */
import type { HostFacts } from '../../../services/messages.ts';
import type { ServiceHost } from '../../../services/service-host.ts';

export async function readHostFacts(
  host: Pick<ServiceHost, 'facts'>,
  service: string,
  requires: string[],
  envNames: string[],
  withData: boolean,
): Promise<HostFacts> {
  const facts = await host.facts(service, [...new Set([...requires, ...envNames])], withData);
  const overridden = envNames.filter((name) => !facts.missing.includes(name));
  const missing = facts.missing.filter((name) => requires.includes(name) || !envNames.includes(name));
  return { ...facts, missing, ...(overridden.length > 0 && { overridden }) };
}
