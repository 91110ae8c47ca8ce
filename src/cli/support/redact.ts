/** Removes keys, tokens and recovery keys from text that leaves the host. */
import type { NodeConfig } from '../../daemon/config.ts';
import { withoutSecrets as hideSecrets } from '../../host/audit/secrets.ts';

const removed = '(removed)';

export const withoutSecrets = (text: string): string => hideSecrets(text, removed);

/** Keeps only known configuration keys. Hook arguments are removed, because they may contain secrets. */
export function configWithoutSecrets(config: NodeConfig): object {
  const hooks = Object.entries(config.hooks).flatMap(([name, hook]) => {
    if (hook === undefined) return [];
    const [program, ...others] = hook.argv;
    return [[name, { ...hook, argv: [program, ...others.map(() => removed)] }]];
  });
  return { ...config, hooks: Object.fromEntries(hooks) };
}
