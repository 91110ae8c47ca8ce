/** The gRPC handlers of ClusterService, which exposes the Control port. Documents are sent as JSON. */
import { Metadata, type UntypedServiceImplementation } from '@grpc/grpc-js';
import { checkHashPrefix } from '../base/build-hash.ts';
import { withSignals } from '../base/signals.ts';
import type { Control, ControlAction, StartRequest } from '../cluster/control/control-api.ts';
import { parseUpdateOptions } from '../cluster/control/update-options.ts';
import {
  certificateCheckSchema,
  memberRequestSchema,
  sessionRequestSchema,
} from '../cluster/members/client-requests.ts';
import { notificationRequestSchema } from '../cluster/notifications/request.ts';
import type { RequestedOptions } from '../cluster/update/options.ts';
import type { ServiceControl } from '../deploy/service-api.ts';
import type { Survey } from '../deploy/survey.ts';
import { ClusterError } from '../errors.ts';
import type { Logger } from '../ports/logger.ts';
import { callerOf, send, serverStream, unary } from './calls.ts';
import type { Identity } from './identity.ts';
import type {
  ApproveRequestMessage,
  ControlRequestMessage,
  DocumentMessage,
  GetUpdateRequestMessage,
  ListRequestMessage,
  QuarantineRequestMessage,
  StatusRequestMessage,
  UpdateEventMessage,
  UpdateRequestMessage,
  WatchRequestMessage,
} from './proto.ts';
import { documentFor } from './redact.ts';
import {
  checkHash,
  checkNodeId,
  checkSafeInteger,
  checkText,
  checkUpdateId,
  parseObject,
  parseRequest,
} from './request-checks.ts';
import { createNodeScope, needControl, needRecord, outOfScope } from './service-rights.ts';
import { type NodeAddressLookup, tunnel } from './tunnel-service.ts';

const actions: readonly ControlAction[] = ['pause', 'resume', 'abort', 'revert'];
const maxOptionsLength = 16 * 1024;
const maxByLength = 256;
const maxWhyLength = 2000;
const defaultListLimit = 20;
const maxListLimit = 1000;

/** @param caller the reader; by default nothing is redacted */
const document = (value: unknown, caller: Pick<Identity, 'role'> = { role: 'operator' }): DocumentMessage => ({
  json: documentFor(caller, value),
});

/**
 * Returns the name to record for an action. A node forwards the name that it received. Every other caller is named by
 * its certificate, which prevents impersonation.
 */
export function recordedBy(caller: Identity, by: string): string {
  checkText('by', by, maxByLength);
  if (caller.role === 'node' && by !== '') return by;
  const certified = `${caller.role}/${caller.name}`;
  return by === '' || by === certified ? certified : `${certified} (as ${by})`;
}

/** Options of an update; '' for none. Throws ClusterError 'usage'. */
export function optionsOf(json: string): RequestedOptions {
  return json === '' ? {} : parseUpdateOptions(parseObject('options', json, maxOptionsLength));
}

function startRequest(request: UpdateRequestMessage, caller: Identity): StartRequest {
  if (request.buildHash !== '') checkHash(request.buildHash);
  if (request.planHash !== '') checkHashPrefix(request.planHash, 'the hash of a plan');
  return {
    ...(request.buildHash === '' ? {} : { buildHash: request.buildHash }),
    ...(request.planHash === '' ? {} : { planHash: request.planHash }),
    options: optionsOf(request.optionsJson),
    by: recordedBy(caller, request.by),
  };
}

function actionOf(text: string): ControlAction {
  const action = actions.find((one) => one === text);
  if (action === undefined) {
    throw new ClusterError('usage', 'invalid action', {
      seen: JSON.stringify(text.slice(0, 40)),
      wanted: actions.join(', '),
    });
  }
  return action;
}

function listLimit(limit: number): number {
  return limit === 0 ? defaultListLimit : Math.min(limit, maxListLimit);
}

/** Streams events with back-pressure, until the update ends or the reader disconnects. */
function watchUpdate(control: Control, logger: Logger, stopping: AbortSignal): unknown {
  return serverStream<WatchRequestMessage, UpdateEventMessage>(logger, async (call, signal) => {
    const { updateId, afterEvent } = call.request;
    checkUpdateId(updateId);
    checkSafeInteger('after_event', afterEvent);
    const caller = callerOf(call);
    needRecord(caller, updateId);
    call.sendMetadata(new Metadata()); // Confirm the watch now, because the next event may be far off.
    const over = await withSignals([signal, stopping], async (until) => {
      for await (const event of control.watch(updateId, afterEvent, until)) {
        if (!(await send(call, { number: event.number, json: documentFor(caller, event) }))) return true;
        if (event.kind === 'ended') return true;
      }
      return false;
    });
    if (over) return;
    // An update always ends with an event. A stream that ends without it has lost its source.
    throw new ClusterError('unavailable', stopping.aborted ? 'this node is stopping' : 'the watch ended early', {
      next: 'continue with another node',
    });
  });
}

/**
 * Handlers of ClusterService, for createGrpcServer.
 * @param stopping aborts when the server begins to stop
 * @param addressOf resolves the destinations of tunnels
 */
export function createClusterService(
  control: Control,
  logger: Logger,
  stopping: AbortSignal,
  addressOf: NodeAddressLookup,
  services: ServiceControl,
  survey?: () => Promise<Survey>,
): UntypedServiceImplementation {
  const scope = createNodeScope({ ...control, survey }, services);
  return {
    GetStatus: unary<StatusRequestMessage, DocumentMessage>(logger, async ({ endpointsOnly }, caller) => {
      if (!endpointsOnly) return document(await control.status(), caller);
      const { leader, nodes } = await control.endpoints();
      return document({ cluster: { leader }, nodes }, caller);
    }),
    ListEndpoints: unary<StatusRequestMessage, DocumentMessage>(logger, async (_, caller) =>
      document(await scope.endpoints(caller)),
    ),
    ListTargets: unary<StatusRequestMessage, DocumentMessage>(logger, async () => document(await control.targets())),
    SurveyHosts: unary<StatusRequestMessage, DocumentMessage>(logger, async (_, caller) =>
      document(await scope.survey(caller), caller),
    ),
    PlanUpdate: unary<UpdateRequestMessage, DocumentMessage>(logger, async (request, caller) =>
      document(await control.plan(startRequest(request, caller))),
    ),
    StartUpdate: unary<UpdateRequestMessage, DocumentMessage>(logger, async (request, caller) =>
      document(await control.start(startRequest(request, caller))),
    ),
    WatchUpdate: watchUpdate(control, logger, stopping),
    ListUpdates: unary<ListRequestMessage, DocumentMessage>(logger, async ({ limit }, caller) =>
      document(await control.listUpdates(listLimit(limit)), caller),
    ),
    GetUpdate: unary<GetUpdateRequestMessage, DocumentMessage>(logger, async ({ updateId }, caller) => {
      checkUpdateId(updateId);
      needRecord(caller, updateId);
      return document(await control.getUpdate(updateId), caller);
    }),
    ControlUpdate: unary<ControlRequestMessage, DocumentMessage>(logger, async (request, caller) => {
      checkUpdateId(request.updateId);
      checkText('why', request.why, maxWhyLength);
      const action = actionOf(request.action);
      await needControl(control, services, caller, request.updateId, action);
      return document(
        await control.controlUpdate(request.updateId, action, recordedBy(caller, request.by), request.why),
      );
    }),
    ListReleases: unary<ListRequestMessage, DocumentMessage>(logger, async (_, caller) =>
      document(await control.listReleases(), caller),
    ),
    SetQuarantine: unary<QuarantineRequestMessage, DocumentMessage>(logger, async (request, caller) => {
      checkHash(request.buildHash);
      checkText('why', request.why, maxWhyLength);
      const by = recordedBy(caller, request.by);
      await control.setQuarantine(request.buildHash, request.quarantined, by, request.why);
      return document(null);
    }),
    ApproveNode: unary<ApproveRequestMessage, DocumentMessage>(logger, async ({ nodeId }) => {
      checkNodeId(nodeId);
      await control.approveNode(nodeId);
      return document(null);
    }),
    Tunnel: tunnel(addressOf, scope),
    ChangeMembers: unary<DocumentMessage, DocumentMessage>(logger, async ({ json }, caller) => {
      const request = parseRequest(json, memberRequestSchema, 'membership');
      return document(await control.changeMembers(request, recordedBy(caller, '')));
    }),
    ListNotices: unary<ListRequestMessage, DocumentMessage>(logger, async ({ limit }, caller) =>
      document(await control.listNotices(listLimit(limit)), caller),
    ),
    ChangeNotices: unary<DocumentMessage, DocumentMessage>(logger, async ({ json }, caller) => {
      const request = parseRequest(json, notificationRequestSchema, 'notification');
      return document(await control.changeNotices(request, recordedBy(caller, '')));
    }),
    OpenSession: unary<DocumentMessage, DocumentMessage>(logger, async ({ json }, caller, fingerprint) => {
      const request = parseRequest(json, sessionRequestSchema, 'session');
      const { role, name, services } = caller;
      if (role === 'app-deployer' && !request.renews) throw outOfScope(caller, 'open the page');
      return document(await control.openSession(request, { role, name, fingerprint, ...(services && { services }) }));
    }),
    CheckCertificate: unary<DocumentMessage, DocumentMessage>(logger, async ({ json }) =>
      document(await control.checkCertificate(parseRequest(json, certificateCheckSchema, 'certificate check'))),
    ),
  } as UntypedServiceImplementation;
}
