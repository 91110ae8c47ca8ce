/** Remembers the voter that answered last. Otherwise every command would first wait for ssh to a voter that is down. */
import { mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { quietly, readOrEmpty, writeTextAtomic } from '../base/files.ts';
import { userCache } from '../base/user-cache.ts';

export interface FirstVoter {
  /** In the order in which to try them. */
  addresses: string[];
  /** Never throws, because the cache is optional. */
  remember(address: string): void;
}

/** Without a cache directory in `env`, the order stays as it is. */
export function firstVoter(env: NodeJS.ProcessEnv, clusterId: string, configured: string[]): FirstVoter {
  const cache = userCache(env);
  if (cache === null) return { addresses: configured, remember() {} };
  const file = join(cache, 'voters', clusterId);
  const last = readOrEmpty(file);
  const addresses = configured.toSorted((one, other) => Number(other === last) - Number(one === last));
  const remember = (address: string): void =>
    quietly(() => {
      if (address === (readOrEmpty(file) ?? configured[0])) return;
      mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
      writeTextAtomic(file, address);
    });
  return { addresses, remember };
}
