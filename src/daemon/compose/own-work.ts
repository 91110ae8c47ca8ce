/** What every node does on its own host, whatever it is in its cluster. */
import { createHooks, type Hooks } from '../../host/hooks.ts';
import { hostPlaces, sandboxOf } from '../../host/managers/systemd/places.ts';
import { runSandboxed } from '../../host/sandbox/run.ts';
import { createTaskRegistry, type TaskRegistry } from '../../host/tasks/registry.ts';
import { calledByDaemon } from '../../host/tasks/request.ts';
import { isInstalled } from '../config.ts';
import type { LookWatch } from '../look-watch.ts';
import type { NodeContext } from './context.ts';
import { composeLook } from './look.ts';

export interface OwnWork {
  tasks: TaskRegistry;
  hooks: Hooks;
  verifier: LookWatch;
}

export function composeOwnWork(context: NodeContext): OwnWork {
  const { config, bundle, clock, logger, ending } = context;
  const { nodeId, own: base, file, hooks } = config;
  return {
    tasks: createTaskRegistry({
      nodeId,
      base,
      onlyVerbs: !(config.exec ?? !isInstalled(config)),
      ownArgv: [process.execPath, bundle],
      env: { CLAUDECLUSTER_CONFIG: file, [calledByDaemon]: 'yes' },
      ...(isInstalled(config)
        ? { sandbox: (request, io) => runSandboxed(sandboxOf(hostPlaces().run, 'task'), request, io) }
        : {}),
    }),
    hooks: createHooks({ base, nodeId, config: hooks, clock, logger, signal: () => ending.signal }),
    verifier: composeLook(context),
  };
}
