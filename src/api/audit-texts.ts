/**
 * What the audit log says about the first message of a call. A text never contains an environment, an input or a
 * secret. A function returns null if the message changes nothing.
 */

import { redactCommand } from '../agent/audit/secrets.ts';
import { parseAs, parseOrNull } from '../base/parse-as.ts';
import { isNodeCommand } from '../base/tasks/request.ts';
import { memberRequestSchema, sessionRequestSchema } from '../cluster/members/client-requests.ts';
import {
  cancelPromotionRequestSchema,
  demoteRequestSchema,
  leaveRequestSchema,
  promoteRequestSchema,
  readvertiseRequestSchema,
  renewRequestSchema,
} from '../cluster/members/node-requests.ts';
import { notificationRequestSchema } from '../cluster/notifications/request.ts';
import { rebootRequestSchema } from '../cluster/reboot/api.ts';
import { finishedBuildSchema } from '../deploy/builds/api.ts';
import { describeDomainsChange, domainsChangeSchema } from '../deploy/domains/certificates/api.ts';
import { maintenanceRequestSchema } from '../deploy/domains/maintenance-api.ts';
import { passwordRequestSchema } from '../deploy/passwords/api.ts';
import { scheduleRequestSchema } from '../deploy/schedules/api.ts';
import { approvalSchema, deployRequestSchema } from '../deploy/service-api.ts';
import type { BuildOrder } from '../ports/builds.ts';
import type { PeerCertificate, Site } from '../ports/proxy.ts';
import type { SealedSecret, SealedSecrets } from '../ports/services.ts';
import type { SnapshotTask } from '../ports/snapshots.ts';
import { publicNames } from '../release/parts.ts';
import { rebootCommandSchema } from '../services/messages/reboots.ts';
import { buildRequestSchema, instanceCommands } from '../services/messages.ts';
import type {
  BuildInputMessage,
  ControlRequestMessage,
  DocumentMessage,
  DrainRequestMessage,
  InstanceRequestMessage,
  QuarantineRequestMessage,
  RunInputMessage,
  TaskRequestMessage,
  UpdateRequestMessage,
} from './proto.ts';
import { buildTicketSchema, isCommand, labelChangeSchema, oneOffSchema, parseCommand } from './requests.ts';

export interface AuditText {
  what: string;
  /** The call stops something or rolls back, so it never waits for the audit log. */
  stopsOrRollsBack?: boolean;
}

const reasonSuffix = (why: string): string => (why === '' ? '' : `: ${why}`);

export function task({ argv }: TaskRequestMessage): AuditText | null {
  const command = isNodeCommand(argv) ? argv[2] : undefined;
  if (command === 'status' || command === 'rehearse') return null;
  return { what: redactCommand(argv), stopsOrRollsBack: command === 'rollback' };
}

export function oneOff({ request = '' }: RunInputMessage): AuditText {
  const parsed = parseAs(request, oneOffSchema);
  if ('problem' in parsed) return { what: 'invalid run request' };
  const asked = parsed.value;
  if ('stop' in asked) return { what: `service ${asked.service}: stop run ${asked.stop}`, stopsOrRollsBack: true };
  const how = asked.detach ? ' detached' : asked.terminal ? ' on a terminal' : '';
  const where = asked.outside ? ' outside the image' : '';
  const entry = asked.direct ? ' without the entrypoint' : '';
  const data = asked.onCopy === undefined ? '' : ' on a copy';
  return { what: `service ${asked.service}: run${how}${data}${where}${entry}: ${redactCommand(asked.argv)}` };
}

export const drain = ({ draining, updateId, epoch }: DrainRequestMessage): AuditText => ({
  what: `${draining ? 'drain' : 'end drain'}, update ${updateId || 'none'}, epoch ${epoch}`,
});

export const update = ({ buildHash, optionsJson, by }: UpdateRequestMessage): AuditText => ({
  what: `update to ${buildHash || "the leader's release"}, by ${by || 'unknown'} ${optionsJson}`.trim(),
});

export const control = ({ updateId, action, why }: ControlRequestMessage): AuditText => ({
  what: `${action} ${updateId || 'the running update'}${reasonSuffix(why)}`,
  stopsOrRollsBack: action !== 'resume',
});

export const quarantine = ({ buildHash, quarantined, why }: QuarantineRequestMessage): AuditText => ({
  what: `${quarantined ? 'quarantine' : 'end of the quarantine'} of ${buildHash}${reasonSuffix(why)}`,
});

export function session({ json }: DocumentMessage): AuditText {
  const parsed = parseAs(json, sessionRequestSchema);
  const renews = 'value' in parsed && parsed.value.renews;
  return { what: renews ? 'renew own certificate' : 'open a page session for eight hours' };
}

export function memberChange({ json }: DocumentMessage): AuditText | null {
  const parsed = parseAs(json, memberRequestSchema);
  if ('problem' in parsed) return { what: 'invalid membership request' };
  const asked = parsed.value;
  switch (asked.do) {
    case 'remove':
      return { what: `remove ${asked.node}${asked.dead ? ', dead' : ''}` };
    case 'revoke':
      return { what: `revoke ${asked.who}${reasonSuffix(asked.why)}` };
    case 'certify': {
      const scope = asked.services === undefined ? '' : `, services ${asked.services.join(' ')}`;
      return { what: `issue a certificate for ${asked.role}/${asked.name}, ${asked.days} days${scope}` };
    }
    case 'change-cas':
      return { what: `CA rotation: ${asked.step}` };
    case 'list-tokens':
    case 'list-people':
      return null;
    case 'revoke-token':
      return { what: `revoke token ${asked.id}` };
    case 'create-token':
      return { what: `create a token for ${asked.uses} ${asked.role}, ${asked.node ?? 'any name'}, ${asked.ttlMs} ms` };
  }
}

export function reboot({ json }: DocumentMessage): AuditText | null {
  const parsed = parseAs(json, rebootRequestSchema);
  if ('problem' in parsed) return { what: 'invalid reboot request' };
  const { does, nodes, at, ifNeeded, acceptDowntime } = parsed.value;
  if (does === 'unschedule') return { what: 'end the schedule of reboots', stopsOrRollsBack: true };
  if (does !== 'start') return null;
  const how = `${at === undefined ? '' : ` at "${at}"`}${ifNeeded ? ' if needed' : ''}${acceptDowntime ? ' with downtime' : ''}`;
  return { what: `reboot${how}: ${nodes.join(' ') || 'all nodes'}` };
}

/** Omits the address and the secret, because either may grant access to another system. */
export function notificationChange({ json }: DocumentMessage): AuditText | null {
  const parsed = parseAs(json, notificationRequestSchema);
  if ('problem' in parsed) return { what: 'invalid notification request' };
  const wanted = parsed.value;
  return wanted.do === 'list' ? null : { what: `notifications: ${wanted.do} ${wanted.name}` };
}

/** Most requests from nodes are queries, which change nothing. */
export function nodeRequest({ json }: DocumentMessage): AuditText | null {
  const moves = parseAs(json, readvertiseRequestSchema);
  if ('value' in moves) return { what: `change address to ${moves.value.address}` };
  const promotes = parseAs(json, promoteRequestSchema);
  if ('value' in promotes) return { what: `become a voter, token ${promotes.value.id}` };
  if ('value' in parseAs(json, cancelPromotionRequestSchema)) return { what: 'cancel the promotion to voter' };
  if ('value' in parseAs(json, demoteRequestSchema)) return { what: 'become a worker' };
  if ('value' in parseAs(json, leaveRequestSchema)) return { what: 'leave the cluster' };
  return 'value' in parseAs(json, renewRequestSchema) ? { what: 'renew node certificate' } : null;
}

const namesOf = (secrets: SealedSecret[]): string[] => secrets.map(({ name }) => name);

export function deployment({ json }: DocumentMessage): AuditText {
  const parsed = parseAs(json, deployRequestSchema);
  if ('problem' in parsed) return { what: 'invalid deployment request' };
  const { service, action, release, secrets, options, by } = parsed.value;
  const subject = secrets ? JSON.stringify({ set: namesOf(secrets.set), remove: secrets.remove }) : release;
  const target = subject === undefined ? '' : ` ${subject}`;
  return {
    what: `service ${service}: ${action}${target}, by ${by || 'unknown'} ${JSON.stringify(options) ?? ''}`.trim(),
    stopsOrRollsBack: action === 'stop' || action === 'rollback',
  };
}

/** The script is omitted, because it may contain a token. */
export function buildAdmission({ json }: DocumentMessage): AuditText {
  const parsed = parseAs(json, buildRequestSchema);
  if ('problem' in parsed) return { what: 'invalid build request' };
  const { spec, recipe, source, rebuild } = parsed.value;
  const secrets = recipe.secrets.length > 0 ? `, with the secrets ${recipe.secrets.join(' ')}` : '';
  return { what: `service ${spec.name}: ${rebuild ? 'rebuild' : 'build'} of the source ${source}${secrets}` };
}

export function buildRun({ request = '' }: BuildInputMessage): AuditText {
  const parsed = parseAs(request, buildTicketSchema);
  if ('problem' in parsed) return { what: 'invalid build request' };
  return { what: `service ${parsed.value.service}: run build ${parsed.value.id}` };
}

export function buildEnd({ json }: DocumentMessage): AuditText {
  const parsed = parseAs(json, finishedBuildSchema);
  if ('problem' in parsed) return { what: 'invalid build request' };
  const { service, id, nodeId } = parsed.value;
  return { what: `service ${service}: finish build ${id} of ${nodeId}` };
}

export function scheduleChange({ json }: DocumentMessage): AuditText {
  const parsed = parseAs(json, scheduleRequestSchema);
  if ('problem' in parsed) return { what: 'invalid schedule request' };
  const { service, schedule, action, id, by } = parsed.value;
  const run = id === undefined ? '' : action === 'stop' ? ` (run ${id})` : ` as ${id}`;
  return {
    what: `service ${service}: ${action} the job ${schedule}${run}, by ${by || 'unknown'}`,
    stopsOrRollsBack: action === 'pause' || action === 'stop',
  };
}

/** The withdrawal only completes that change, and the host does it by itself too. */
export function passwordChange({ json }: DocumentMessage): AuditText | null {
  const parsed = parseAs(json, passwordRequestSchema);
  if ('problem' in parsed) return { what: 'invalid request about passwords' };
  const { service, step, by } = parsed.value;
  return step === 'add' ? { what: `service ${service}: database rotate, by ${by || 'unknown'}` } : null;
}

export function maintenanceChange({ json }: DocumentMessage): AuditText {
  const parsed = parseAs(json, maintenanceRequestSchema);
  if ('problem' in parsed) return { what: 'invalid maintenance request' };
  const { service, on, by } = parsed.value;
  // A full disk must neither keep the page from appearing, nor keep the service behind it.
  return {
    what: `service ${service}: maintenance ${on ? 'on' : 'off'}, by ${by || 'unknown'}`,
    stopsOrRollsBack: true,
  };
}

export function approval({ json }: DocumentMessage): AuditText {
  const parsed = parseAs(json, approvalSchema);
  if ('problem' in parsed) return { what: 'invalid approval' };
  const { service, updateId, by } = parsed.value;
  return { what: `service ${service}: approve the one-way upgrade ${updateId}, by ${by || 'unknown'}` };
}

export function labelChange({ json }: DocumentMessage): AuditText {
  const parsed = parseAs(json, labelChangeSchema);
  if ('problem' in parsed) return { what: 'invalid label request' };
  return { what: `label ${parsed.value.nodeId} ${JSON.stringify(parsed.value.changes)}` };
}

export function domainsChange({ json }: DocumentMessage): AuditText {
  const parsed = parseAs(json, domainsChangeSchema);
  return { what: 'problem' in parsed ? 'invalid domains request' : `domains: ${describeDomainsChange(parsed.value)}` };
}

/** The audit log outlives a secret, so it gets no ciphertext either. Certificates and builds are only named. */
function withoutCiphertext(all: {
  sealed?: SealedSecrets;
  site?: Site;
  peer?: PeerCertificate;
  order?: BuildOrder;
  keys?: unknown;
  task?: SnapshotTask;
}): object {
  const { sealed, site, peer: _peer, order, keys: _keys, task, ...request } = all;
  if (task !== undefined) return { ...request, ...task, keys: undefined, settings: undefined, platform: undefined };
  // The id would let a reader of the log run the build.
  if (order !== undefined) return { ...request, source: order.source, names: order.recipe.secrets };
  if (site !== undefined) {
    const certificates = site.certificates.map(({ id }) => id.slice(0, 12));
    return { ...request, digest: site.digest, domains: publicNames(site.domains), certificates };
  }
  return sealed === undefined ? request : { ...request, revision: sealed.revision, names: namesOf(sealed.secrets) };
}

export function instanceCommand(message: InstanceRequestMessage): AuditText | null {
  if (isCommand(message.command) && 'readOnly' in instanceCommands[message.command]) return null;
  try {
    const { command, request } = parseCommand(message);
    return { what: `service ${message.service}: ${command} ${JSON.stringify(withoutCiphertext(request as object))}` };
  } catch {
    // The handler refuses it, and the outcome has the reason.
    return { what: `service ${message.service}: invalid command` };
  }
}

export function rebootCommand({ json }: DocumentMessage): AuditText | null {
  const command = parseOrNull(json, rebootCommandSchema);
  if (command === null) return { what: 'reboot: invalid command' };
  if (command.does === 'inspect') return null;
  const what = { hold: 'drain for a reboot', release: 'end drain for a reboot', reboot: 'reboot this host' };
  return { what: `${what[command.does]}, update ${command.updateId}, epoch ${command.epoch}` };
}
