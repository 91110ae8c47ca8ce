/** Finds out which Debian packages a host lacks. It reads dpkg's database, which needs neither root nor a program. */
import { readFile } from 'node:fs/promises';

export const dpkgStatusFile = '/var/lib/dpkg/status';

/** A package in these states is configured. */
const usableStatus = / (installed|triggers-awaited|triggers-pending)$/;

/**
 * Returns the names that no installed package has or provides. `Provides` covers virtual packages, and renamed ones such
 * as libssl3t64. Packages of a foreign architecture do not count. Pure.
 * @param status the text of `dpkgStatusFile`
 */
export function missingPackages(names: string[], status: string): string[] {
  const installed = status
    .split('\n\n')
    .map(fieldsOf)
    .filter(({ Status = '' }) => usableStatus.test(Status));
  const native = installed.find(({ Package }) => Package === 'dpkg')?.Architecture;
  const present = new Set(
    installed
      .filter(({ Architecture }) => native === undefined || Architecture === native || Architecture === 'all')
      .flatMap(({ Package = '', Provides = '' }) => [Package, ...Provides.split(',')])
      .map((entry) => /[^\s(:]+/.exec(entry)?.[0]),
  );
  return names.filter((name) => !present.has(name));
}

function fieldsOf(stanza: string): Partial<Record<'Package' | 'Status' | 'Architecture' | 'Provides', string>> {
  const lines = stanza.matchAll(/^(Package|Status|Architecture|Provides): (.*)$/gm);
  return Object.fromEntries([...lines].map(([, name, value]) => [name, value]));
}

/** A system whose database cannot be read, such as one without dpkg under `dev up`, lacks nothing. Never rejects. */
export async function findMissingPackages(names: string[], file = dpkgStatusFile): Promise<string[]> {
  const status = names.length === 0 ? null : await readFile(file, 'latin1').catch(() => null);
  return status === null ? [] : missingPackages(names, status);
}
