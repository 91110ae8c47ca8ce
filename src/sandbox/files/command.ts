/** The command with which both launchers replace `staticCommand`. */
import { type ServiceSpec, staticCommand } from '../../ports/services.ts';
import type { Variables } from '../../services/environment.ts';

/**
 * Returns null unless this process is the `web` of a static site. `argv` is written like `run`, before its expansion.
 * The server gets none of the service's own variables, because NODE_OPTIONS or LD_PRELOAD would change it.
 * @param program Node.js and the arguments that start the file server
 */
export function siteCommand(
  spec: Pick<ServiceSpec, 'static' | 'run' | 'domain'>,
  env: Variables,
  [node = '', ...program]: string[],
): { argv: string[]; env: Variables } | null {
  if (spec.static === undefined || spec.run[0] !== staticCommand) return null;
  const { dir, fallback } = spec.static;
  const site = ['site', spec.domain ? 'loopback' : 'public', `./${dir}`, ...(fallback ? [`/${fallback}`] : [])];
  const argv = [node, '--v8-pool-size=1', '--max-semi-space-size=2', ...program, ...site];
  return {
    argv: argv.map((word) => word.split('$').join('$$')),
    env: Object.fromEntries(
      Object.entries(env).filter(([name]) => /^(PORT$|CLAUDECLUSTER_(?!DATABASE_|REDIS_))/.test(name)),
    ),
  };
}
