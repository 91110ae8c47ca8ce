/** Writes manually run node commands to the same audit log as remote requests. */

import { createAudit } from '../../agent/audit/audit.ts';
import { nodePaths } from '../../base/paths.ts';
import { calledByDaemon } from '../../base/tasks/request.ts';
import { type Context, configFile, type GlobalOptions } from '../../client/context.ts';
import { asClusterError } from '../../errors.ts';
import { loadNodeCommandDeps } from './node-command-deps.ts';

interface ManualCommand<T> {
  verb: string;
  /** Its argument or reason. */
  what: string;
  /** Default: `node VERB`. */
  method?: string;
  /** For a command that returns its failure. Default: 'done'. */
  outcomeOf?(result: T): string;
}

/** Runs a node command between two audit entries. A rollback does not wait for its entry to be written. */
export async function withAuditEntries<T>(
  ctx: Context,
  options: GlobalOptions,
  { verb, what, method = `node ${verb}`, outcomeOf }: ManualCommand<T>,
  work: () => Promise<T>,
): Promise<T> {
  if (ctx.env[calledByDaemon] !== undefined) return work(); // The daemon has already logged the call.
  const { config } = await loadNodeCommandDeps(configFile(ctx, options, 'node'), ctx); // Switches to the daemon's user.
  const { audit: dir, auditLock: lock } = nodePaths(config.own);
  const warn = (fields: object, message: string): void =>
    void ctx.stderr.write(`${message}: ${JSON.stringify(fields)}\n`);
  const audit = createAudit({ ...config.audit, dir, lock, clock: ctx.clock, logger: { warn } });
  const event = {
    ...{ who: ctx.user, fingerprint: '', peer: 'this host', method, what },
    call: ctx.clock.randomId(6),
  };
  if (verb === 'rollback') audit.note({ ...event, outcome: 'begun' });
  else await audit.write({ ...event, outcome: 'begun' });
  try {
    const done = await work();
    audit.note({ ...event, outcome: outcomeOf?.(done) ?? 'done' });
    return done;
  } catch (thrown) {
    const { code, message } = asClusterError(thrown);
    audit.note({ ...event, outcome: code, why: message });
    throw thrown;
  } finally {
    await audit.close();
  }
}
