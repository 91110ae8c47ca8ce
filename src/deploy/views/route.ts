/** Lets `Control` watch, show and steer deployments. The id of a deployment names its service, and so its journal. */

import { serviceOfId } from '../../base/service-names.ts';
import { recordRequest } from '../../cluster/control/control.ts';
import type { Control, ControlAction } from '../../cluster/control/control-api.ts';
import type { UpdateRecord } from '../../cluster/update/record.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { isInternalName } from '../../release/parts.ts';
import { wasAborted } from '../../rollout/record.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import { storedForm } from '../5-record/stored-form.ts';
import type { DeploymentRecord } from '../model/record.ts';
import { refuseControl } from './controls.ts';

export function routeDeployments(deps: GatherDeps, control: Control, wake: (service: string) => void): Control {
  const get = async (service: string, id: string): Promise<DeploymentRecord & UpdateRecord> => {
    const record = await deps.journalOf(service).get(id);
    if (record !== null) return storedForm(withoutInternalName(withCurrentWait(record, deps.clock.wallIso())));
    throw new ClusterError('not-found', `there is no deployment ${id}`, {
      seen: id,
      next: `\`claudecluster services show ${service}\``,
    });
  };
  return {
    ...control,
    getUpdate(id) {
      const service = serviceOfId(id);
      return service === null ? control.getUpdate(id) : get(service, id);
    },
    async *watch(id, after, signal) {
      const service = serviceOfId(id);
      if (service === null) return yield* control.watch(id, after, signal);
      await get(service, id);
      yield* deps.journalOf(service).follow(id, after, signal);
    },
    async controlUpdate(id, action, by, why) {
      const service = serviceOfId(id);
      if (service === null) return control.controlUpdate(id, action, by, why);
      try {
        const record = await deps.journalOf(service).request(id, (now) => {
          const refusal = refuseControl(now, action);
          if (refusal !== null) throw refusal;
          return recordRequest(now, action, by, why);
        });
        wake(service);
        return storedForm(record);
      } catch (thrown) {
        throw asClusterError(thrown).code === 'not-found' ? endedError(await get(service, id), action) : thrown;
      }
    },
  };
}

/** Users see the address in `urls` instead. */
function withoutInternalName(record: DeploymentRecord): DeploymentRecord {
  const deployment = { ...record.deployment };
  if (isInternalName(deployment.domains?.[0])) deployment.domains = [];
  if (deployment.settings?.internal) deployment.settings = { ...deployment.settings, domain: [] };
  return { ...record, deployment };
}

/** The leader records a wait only when it changes, so a countdown must not begin at the recorded time. */
function withCurrentWait(record: DeploymentRecord, now: string): DeploymentRecord {
  if (record.waiting?.notedAt === undefined) return record;
  const { notedAt, ...waiting } = record.waiting;
  const ageMs = Math.min(Date.parse(now) - Date.parse(notedAt), waiting.atMostMs - waiting.waitedMs);
  return { ...record, waiting: { ...waiting, waitedMs: waiting.waitedMs + Math.max(0, ageMs) } };
}

function endedError(record: DeploymentRecord, action: ControlAction): ClusterError {
  const { id, service, outcome } = record;
  const next: Partial<Record<ControlAction, string>> = {
    revert: `return to the previous release: \`claudecluster rollback ${service}\``,
    abort: `a \`deploy\` that still builds or uploads has no deployment yet: end that command with Ctrl-C. Otherwise see \`claudecluster services show ${service}\``,
  };
  return new ClusterError('not-found', `deployment ${id} has ended`, {
    seen: `it has ended: ${wasAborted(record) ? 'aborted' : outcome}`,
    wanted: 'a running deployment',
    next: next[action] ?? `\`claudecluster services show ${service}\``,
  });
}
