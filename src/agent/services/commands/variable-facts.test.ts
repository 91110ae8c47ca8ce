import { expect, it } from 'vitest';
import type { ServiceHost } from '../../../services/service-host.ts';
import { readHostFacts } from './variable-facts.ts';

it('a variable of `env` is overridden if the host sets it, and never missing unless it is required', async () => {
  const host: Pick<ServiceHost, 'facts'> = {
    async facts(_, names) {
      const missing = names.filter((name) => name !== 'IN_FILE');
      return { missing, envFile: '', envProblem: '', assignsPorts: false, diskAvailableBytes: 0 };
    },
  };
  const facts = await readHostFacts(host, 'shop', ['TOKEN', 'EMPTY'], ['IN_FILE', 'TITLE', 'EMPTY'], false);
  expect(facts).toMatchObject({ missing: ['TOKEN', 'EMPTY'], overridden: ['IN_FILE'] });
});
