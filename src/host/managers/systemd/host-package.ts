/** What the package on this host says of its programs. The daemon may read it, and no release can change it. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { readTextOrNull } from '../../../base/files.ts';
import { parseAs } from '../../../base/parse-as.ts';
import type { HostPackage } from '../../../ports/membership.ts';

const programs = z.looseObject({ version: z.string(), contract: z.int() });

/**
 * Reads the versions of the programs in the package directory `home`, which no release can change. Returns null if they
 * are missing or invalid, which can happen during a package upgrade.
 */
export function readHostPackage(home: string): HostPackage | null {
  const own = readPrograms(home);
  if (own === null) return null;
  const previous = join(home, 'previous');
  const guard = existsSync(join(previous, 'in-charge')) ? readPrograms(previous) : own;
  if (guard === null) return null;
  const contract = Math.min(own.contract, guard.contract);
  return { package: own.version, helper: own.version, guard: guard.version, contract };
}

function readPrograms(dir: string): z.infer<typeof programs> | null {
  try {
    const parsed = parseAs(readTextOrNull(join(dir, 'host.json')) ?? '', programs);
    return 'value' in parsed ? parsed.value : null;
  } catch {
    return null; // This must not fail a heartbeat.
  }
}
