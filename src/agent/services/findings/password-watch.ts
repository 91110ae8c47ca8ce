/** Completes a change of the databases' passwords, also if its client has gone. */
import { orElse } from '../../../base/files.ts';
import { asClusterError } from '../../../errors.ts';
import { findHolders } from '../../../guard/service/data/passwords.ts';
import type { InstanceFiles } from '../../../guard/service/ports.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { Logger } from '../../../ports/logger.ts';
import type { InstanceSummary } from '../../../ports/services.ts';
import type { ServiceHost } from '../../../services/service-host.ts';
import { never } from '../health/instance-status.ts';

interface PasswordWatchDeps {
  host: Pick<ServiceHost, 'request'>;
  clock: Clock;
  logger: Logger;
}

/** Each request starts a program of root. */
const retryMs = 10_000;

/** Call the function in each round. It never throws. */
export function createPasswordWatch(
  { host, clock, logger }: PasswordWatchDeps,
  name: string,
  files: InstanceFiles,
): () => Pick<InstanceSummary, 'oldPasswordHolders'> {
  let askedMs = never;
  const withdraw = async (): Promise<void> => {
    askedMs = Number.POSITIVE_INFINITY;
    await host.request(name, { verb: 'withdraw-passwords' }).catch((thrown: unknown) => {
      const { message: error, detail } = asClusterError(thrown);
      logger.warn({ service: name, error, ...detail }, 'the databases still accept their old passwords; retrying');
    });
    askedMs = clock.nowMs();
  };
  return () => {
    const holders = orElse(() => findHolders(files), null);
    if (holders?.length === 0 && clock.nowMs() - askedMs >= retryMs) void withdraw();
    return holders === null ? {} : { oldPasswordHolders: holders };
  };
}
