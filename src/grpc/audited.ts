/** Which calls change something, and what for, in the words of the audit: never an environment, an input or a secret. Pure. */
import { parseAs } from '../base/parse-as.ts';
import { noticeRequestSchema } from '../cluster/notices/request.ts';
import { commandWords } from '../host/audit/secrets.ts';
import { isNodeVerb } from '../host/tasks/request.ts';
import { leaveRequestSchema } from '../members/leave-documents.ts';
import { memberRequestSchema } from '../members/member-request.ts';
import { sessionRequestSchema } from '../members/page-session.ts';
import { readvertiseRequestSchema } from '../members/readvertise-documents.ts';
import { renewRequestSchema } from '../members/renew-documents.ts';
import {
  type ApproveRequestMessage,
  agentServiceName,
  type ControlRequestMessage,
  clusterServiceName,
  type DocumentMessage,
  type DrainRequestMessage,
  type QuarantineRequestMessage,
  type TaskRequestMessage,
  type TransferChunkMessage,
  type UpdateRequestMessage,
  workerServiceName,
} from './proto.ts';

export interface Change {
  what: string;
  /** The call stops something or rolls back, so it never waits for the audit log. */
  goesBack?: boolean;
}

/** null: this message changes nothing. */
type Describe = (message: never) => Change | null;

const and = (why: string): string => (why === '' ? '' : `: ${why}`);

function task({ argv }: TaskRequestMessage): Change | null {
  const verb = isNodeVerb(argv) ? argv[2] : undefined;
  if (verb === 'status' || verb === 'rehearse') return null;
  return { what: commandWords(argv), goesBack: verb === 'rollback' };
}

function members({ json }: DocumentMessage): Change | null {
  const parsed = parseAs(json, memberRequestSchema);
  if ('problem' in parsed) return { what: 'invalid membership request' };
  const asked = parsed.value;
  switch (asked.do) {
    case 'remove':
      return { what: `remove ${asked.node}${asked.dead ? ', dead' : ''}` };
    case 'revoke':
      return { what: `revoke ${asked.who}${and(asked.why)}` };
    case 'certify':
      return { what: `issue a certificate for ${asked.role}/${asked.name}, ${asked.days} days` };
    case 'change-cas':
      return { what: `CA rotation: ${asked.step}` };
    case 'list-tokens':
      return null;
    case 'revoke-token':
      return { what: `revoke token ${asked.id}` };
    case 'create-token':
      return { what: `create a token for ${asked.uses} ${asked.role}, ${asked.node ?? 'any name'}, ${asked.ttlMs} ms` };
  }
}

/** Omits the address and the secret, because either may grant access to another system. */
function notices({ json }: DocumentMessage): Change | null {
  const parsed = parseAs(json, noticeRequestSchema);
  if ('problem' in parsed) return { what: 'invalid notification request' };
  const wanted = parsed.value;
  return wanted.do === 'list' ? null : { what: `notifications: ${wanted.do} ${wanted.name}` };
}

/** Most requests from nodes are queries, which change nothing. */
function asked({ json }: DocumentMessage): Change | null {
  const moves = parseAs(json, readvertiseRequestSchema);
  if ('value' in moves) return { what: `change address to ${moves.value.address}` };
  if ('value' in parseAs(json, leaveRequestSchema)) return { what: 'leave the cluster' };
  return 'value' in parseAs(json, renewRequestSchema) ? { what: 'renew node certificate' } : null;
}

/** The methods that can change something. */
export const changes: ReadonlyMap<string, Describe> = new Map<string, Describe>([
  [`/${agentServiceName}/ExecuteTask`, task],
  [
    `/${agentServiceName}/Drain`,
    ({ draining, updateId, epoch }: DrainRequestMessage) => ({
      what: `${draining ? 'drain' : 'end drain'}, update ${updateId || 'none'}, epoch ${epoch}`,
    }),
  ],
  [
    `/${agentServiceName}/Transfer`,
    ({ open }: TransferChunkMessage) => (open?.direction === 'PUSH' ? { what: `push of ${open.buildHash}` } : null),
  ],
  [
    `/${clusterServiceName}/StartUpdate`,
    ({ buildHash, optionsJson, by }: UpdateRequestMessage) => ({
      what: `update to ${buildHash || "the leader's release"}, by ${by || 'unknown'} ${optionsJson}`.trim(),
    }),
  ],
  [
    `/${clusterServiceName}/ControlUpdate`,
    ({ updateId, action, why }: ControlRequestMessage) => ({
      what: `${action} ${updateId || 'the running update'}${and(why)}`,
      goesBack: action !== 'resume',
    }),
  ],
  [
    `/${clusterServiceName}/SetQuarantine`,
    ({ buildHash, quarantined, why }: QuarantineRequestMessage) => ({
      what: `${quarantined ? 'quarantine' : 'end of the quarantine'} of ${buildHash}${and(why)}`,
    }),
  ],
  [`/${clusterServiceName}/ApproveNode`, ({ nodeId }: ApproveRequestMessage) => ({ what: `approve ${nodeId}` })],
  [`/${clusterServiceName}/ChangeMembers`, members],
  [`/${clusterServiceName}/ChangeNotices`, notices],
  [
    `/${clusterServiceName}/OpenSession`,
    ({ json }: DocumentMessage) => {
      const parsed = parseAs(json, sessionRequestSchema);
      const renews = 'value' in parsed && parsed.value.renews;
      return { what: renews ? 'renew own certificate' : 'open a page session for eight hours' };
    },
  ],
  [`/${workerServiceName}/Ask`, asked],
]);

/** Describes the change that a call's first message requests, or returns null. */
export function changeOf(path: string, message: unknown): Change | null {
  return changes.get(path)?.(message as never) ?? null;
}
