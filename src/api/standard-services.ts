/**
 * The standard gRPC services: grpc.health.v1, and server reflection (v1 and v1alpha) so that grpcurl needs no .proto
 * file. Their definitions are inlined with the public field numbers, because their npm packages read .proto files that
 * a bundled release does not have.
 */
import type { Server, ServerDuplexStream, ServiceDefinition, UntypedServiceImplementation } from '@grpc/grpc-js';
import { fromJSON, type PackageDefinition } from '@grpc/proto-loader';
import type { ReflectionV1Implementation } from '@grpc/reflection/build/src/implementations/reflection-v1.js';
import { withSignals } from '../base/signals.ts';
import { ClusterError } from '../errors.ts';
import type { Logger } from '../ports/logger.ts';
import { fail, send, serverStream, unary } from './calls.ts';

type Serving = 'SERVING' | 'NOT_SERVING' | 'SERVICE_UNKNOWN';
interface CheckRequest {
  service: string;
}
interface CheckResponse {
  status: Serving;
}

export interface HealthService {
  implementation: UntypedServiceImplementation;
  /** Also notifies every watcher. */
  setServing(serving: boolean): void;
}

/**
 * Creates the standard health service, for load balancers, probes and grpcurl.
 * @param services full service names, in addition to '' for the whole server; all share one status
 * @param stopping aborts when the server begins to stop, which ends the watches that would block it
 */
export function createHealthService(services: readonly string[], logger: Logger, stopping: AbortSignal): HealthService {
  const known = new Set(['', ...services]);
  const watchers = new Set<() => void>();
  let serving = false;
  const statusOf = (service: string): Serving => {
    if (!known.has(service)) return 'SERVICE_UNKNOWN';
    return serving ? 'SERVING' : 'NOT_SERVING';
  };

  const check = unary<CheckRequest, CheckResponse>(logger, ({ service }) => {
    const status = statusOf(service);
    if (status === 'SERVICE_UNKNOWN') {
      throw new ClusterError('not-found', 'unknown service', { seen: JSON.stringify(service.slice(0, 80)) });
    }
    return { status };
  });

  const watch = serverStream<CheckRequest, CheckResponse>(logger, async (call, signal) => {
    const { service } = call.request;
    const readerLeft = await withSignals([signal, stopping], async (until) => {
      let last: Serving | null = null;
      for (;;) {
        const status = statusOf(service);
        if (status !== last && !(await send(call, { status }))) return true;
        last = status;
        if (until.aborted) return false;
        if (statusOf(service) === last) await changed(watchers, until);
      }
    });
    if (!readerLeft) throw new ClusterError('unavailable', 'this node is stopping');
  });

  const list = unary<object, { statuses: Record<string, CheckResponse> }>(logger, () => ({
    statuses: Object.fromEntries([...known].map((service) => [service, { status: statusOf(service) }])),
  }));

  return {
    implementation: { Check: check, Watch: watch, List: list } as unknown as UntypedServiceImplementation,
    setServing: (now) => {
      serving = now;
      for (const wake of [...watchers]) wake();
    },
  };
}

function changed(watchers: Set<() => void>, until: AbortSignal): Promise<void> {
  if (until.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    const wake = (): void => {
      watchers.delete(wake);
      until.removeEventListener('abort', wake);
      resolve();
    };
    watchers.add(wake);
    until.addEventListener('abort', wake, { once: true });
  });
}

type Answerer = Pick<ReflectionV1Implementation, 'handleServerReflectionRequest'>;
type Request = Parameters<Answerer['handleServerReflectionRequest']>[0];
type Response = ReturnType<Answerer['handleServerReflectionRequest']>;

type Call = ServerDuplexStream<Request, Response>;

/**
 * Answers requests in order, with back-pressure. Uses events, because async iteration would destroy the call when the
 * client closes its half.
 */
function answer(answerer: Answerer, call: Call): void {
  call.on('data', (request: Request) => {
    call.pause();
    send(call, answerer.handleServerReflectionRequest(request)).then(
      (sent) => sent && call.resume(),
      (error: unknown) => fail(call, error),
    );
  });
  call.on('end', () => call.end());
}

function handlers(load: () => Promise<Answerer>): UntypedServiceImplementation {
  const serve = (call: Call): void =>
    void load().then(
      (answerer) => answer(answerer, call),
      (error: unknown) => fail(call, error),
    );
  return { ServerReflectionInfo: serve } as unknown as UntypedServiceImplementation;
}

/** Adds reflection over `served` to the server. @param versions definitions of the reflection service itself */
export function addReflection(server: Server, versions: readonly PackageDefinition[], served: PackageDefinition): void {
  const all: PackageDefinition = Object.assign({}, served, ...versions);
  // By default the library lists every service in the files, even those that are not served.
  const services = Object.keys(all).filter((name) => !('format' in (all[name] ?? {})));
  // Most daemons are never asked.
  let answerer: Promise<Answerer> | undefined;
  const load = (): Promise<Answerer> => {
    answerer ??= import('@grpc/reflection/build/src/implementations/reflection-v1.js').then(
      (library) => new library.ReflectionV1Implementation(all, { services }),
    );
    return answerer;
  };
  for (const version of versions) {
    const service = Object.entries(version).find(([name]) => name.endsWith('.ServerReflection'))?.[1];
    if (service !== undefined) server.addService(service as ServiceDefinition, handlers(load));
  }
}

const field = (type: string, id: number): object => ({ type, id });
const list = (type: string, id: number): object => ({ type, id, rule: 'repeated' });
const stream = (requestType: string, responseType: string): object => ({
  requestType,
  requestStream: true,
  responseType,
  responseStream: true,
});

const health = {
  HealthCheckRequest: { fields: { service: field('string', 1) } },
  HealthCheckResponse: {
    fields: { status: field('ServingStatus', 1) },
    nested: { ServingStatus: { values: { UNKNOWN: 0, SERVING: 1, NOT_SERVING: 2, SERVICE_UNKNOWN: 3 } } },
  },
  HealthListRequest: { fields: {} },
  HealthListResponse: { fields: { statuses: { keyType: 'string', type: 'HealthCheckResponse', id: 1 } } },
  Health: {
    methods: {
      Check: { requestType: 'HealthCheckRequest', responseType: 'HealthCheckResponse' },
      Watch: { requestType: 'HealthCheckRequest', responseType: 'HealthCheckResponse', responseStream: true },
      List: { requestType: 'HealthListRequest', responseType: 'HealthListResponse' },
    },
  },
};

const reflection = {
  ServerReflection: {
    methods: { ServerReflectionInfo: stream('ServerReflectionRequest', 'ServerReflectionResponse') },
  },
  ServerReflectionRequest: {
    oneofs: {
      messageRequest: {
        oneof: [
          'fileByFilename',
          'fileContainingSymbol',
          'fileContainingExtension',
          'allExtensionNumbersOfType',
          'listServices',
        ],
      },
    },
    fields: {
      host: field('string', 1),
      fileByFilename: field('string', 3),
      fileContainingSymbol: field('string', 4),
      fileContainingExtension: field('ExtensionRequest', 5),
      allExtensionNumbersOfType: field('string', 6),
      listServices: field('string', 7),
    },
  },
  ExtensionRequest: { fields: { containingType: field('string', 1), extensionNumber: field('int32', 2) } },
  ServerReflectionResponse: {
    oneofs: {
      messageResponse: {
        oneof: ['fileDescriptorResponse', 'allExtensionNumbersResponse', 'listServicesResponse', 'errorResponse'],
      },
    },
    fields: {
      validHost: field('string', 1),
      originalRequest: field('ServerReflectionRequest', 2),
      fileDescriptorResponse: field('FileDescriptorResponse', 4),
      allExtensionNumbersResponse: field('ExtensionNumberResponse', 5),
      listServicesResponse: field('ListServiceResponse', 6),
      errorResponse: field('ErrorResponse', 7),
    },
  },
  FileDescriptorResponse: { fields: { fileDescriptorProto: list('bytes', 1) } },
  ExtensionNumberResponse: { fields: { baseTypeName: field('string', 1), extensionNumber: list('int32', 2) } },
  ListServiceResponse: { fields: { service: list('ServiceResponse', 1) } },
  ServiceResponse: { fields: { name: field('string', 1) } },
  ErrorResponse: { fields: { errorCode: field('int32', 1), errorMessage: field('string', 2) } },
};

const nested = (names: string[], inner: object): object =>
  names.reduceRight<object>((below, name) => ({ nested: { [name]: below } }), { nested: inner });

const load = (names: string[], inner: object): PackageDefinition =>
  fromJSON(nested(names, inner), { longs: String, enums: String, defaults: true, oneofs: true });

/** Definitions of the health service and of both published versions of reflection. */
export function loadStandardProtos(): { health: PackageDefinition; reflection: PackageDefinition[] } {
  return {
    health: load(['grpc', 'health', 'v1'], health),
    reflection: [load(['grpc', 'reflection', 'v1'], reflection), load(['grpc', 'reflection', 'v1alpha'], reflection)],
  };
}
