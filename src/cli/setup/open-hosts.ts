/** Reaches real hosts, through the user's `ssh`. */
import type { Context } from '../../client/context.ts';
import { readHostFacts } from './host-facts.ts';
import { createLogins, interrupted, type Login, type LoginOptions } from './logins.ts';
import type { Hosts } from './survey.ts';

/** The caller must close the connections. */
export function openHosts(ctx: Context, options: LoginOptions): { hosts: Hosts; close(): void } {
  const logins = createLogins(ctx, options);
  const opened = new Map<string, Login>();
  const hosts: Hosts = {
    async facts(destination) {
      if (options.signal.aborted) throw interrupted();
      const login = opened.get(destination) ?? (await logins.open(destination));
      opened.set(destination, login);
      return readHostFacts(destination, login, ctx.clock);
    },
    shell: (destination) => (opened.get(destination) as Login).shell,
  };
  return { hosts, close: logins.close };
}
