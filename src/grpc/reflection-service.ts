/** Server reflection (v1 and v1alpha), so that grpcurl and the like need no .proto file. */
import type { Server, ServerDuplexStream, ServiceDefinition, UntypedServiceImplementation } from '@grpc/grpc-js';
import type { PackageDefinition } from '@grpc/proto-loader';
import { ReflectionV1Implementation } from '@grpc/reflection/build/src/implementations/reflection-v1.js';
import { fail, send } from './calls.ts';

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

function handlers(answerer: Answerer): UntypedServiceImplementation {
  return { ServerReflectionInfo: (call: Call) => answer(answerer, call) } as unknown as UntypedServiceImplementation;
}

/** Adds reflection over `served` to the server. @param versions definitions of the reflection service itself */
export function addReflection(server: Server, versions: readonly PackageDefinition[], served: PackageDefinition): void {
  const all: PackageDefinition = Object.assign({}, served, ...versions);
  // By default the library lists every service in the files, even those that are not served.
  const services = Object.keys(all).filter((name) => !('format' in (all[name] ?? {})));
  const answerer = new ReflectionV1Implementation(all, { services });
  for (const version of versions) {
    const service = Object.entries(version).find(([name]) => name.endsWith('.ServerReflection'))?.[1];
    if (service !== undefined) server.addService(service as ServiceDefinition, handlers(answerer));
  }
}
