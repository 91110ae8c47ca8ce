/** The gRPC handlers of ClusterService: those that the table of methods derives, and the two streams. */
import { Metadata, type UntypedHandleCall } from '@grpc/grpc-js';
import { withSignals } from '../base/signals.ts';
import type { Control } from '../cluster/control/control-api.ts';
import type { ServiceControl } from '../deploy/service-api.ts';
import type { Survey } from '../deploy/views/survey.ts';
import { ClusterError } from '../errors.ts';
import type { Logger } from '../ports/logger.ts';
import { callerOf, handlersOf, send, serverStream } from './calls.ts';
import { clusterMethods } from './methods.ts';
import type { UpdateEventMessage, WatchRequestMessage } from './proto.ts';
import { documentFor } from './redact.ts';
import { checkSafeInteger, checkUpdateId } from './request-checks.ts';
import { createNodeScope, needRecord } from './service-rights.ts';
import { type NodeAddressLookup, tunnel } from './tunnel-service.ts';

export interface ClusterServiceDeps {
  control: Control;
  services: ServiceControl;
  /** On voters. */
  survey?: () => Promise<Survey>;
  /** Resolves the destinations of tunnels. */
  addressOf: NodeAddressLookup;
  logger: Logger;
}

/** Streams events with back-pressure, until the update ends or the reader disconnects. */
function watchUpdate(control: Control, logger: Logger, stopping: AbortSignal): UntypedHandleCall {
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

/** @param stopping aborts when the server begins to stop */
export function createClusterService(
  { control, services, survey, addressOf, logger }: ClusterServiceDeps,
  stopping: AbortSignal,
): Record<keyof typeof clusterMethods, UntypedHandleCall> {
  const scope = createNodeScope({ ...control, survey }, services);
  return {
    ...handlersOf(clusterMethods, { control, services, scope }, logger),
    WatchUpdate: watchUpdate(control, logger, stopping),
    Tunnel: tunnel(addressOf, scope),
  };
}
