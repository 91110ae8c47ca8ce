/** The handlers of ClusterService that expose ServiceControl. */
import type { UntypedServiceImplementation } from '@grpc/grpc-js';
import { checkServiceName } from '../base/service-names.ts';
import type { DeployRequest, ServiceControl } from '../cluster/deployments/service-api.ts';
import { ClusterError } from '../errors.ts';
import type { Logger } from '../ports/logger.ts';
import { unary } from './calls.ts';
import { recordedBy } from './cluster-service.ts';
import type { Identity } from './identity.ts';
import type { CreateServiceRequestMessage, DocumentMessage, ServiceRequestMessage } from './proto.ts';
import { documentFor } from './redact.ts';
import { parseRequest } from './request-checks.ts';
import { deployRequestSchema } from './service-requests.ts';

/** The certificate decides the caller's name and rights. Throws ClusterError 'usage' or 'denied'. */
function deployRequest({ json }: DocumentMessage, caller: Identity): DeployRequest {
  const request = parseRequest(json, deployRequestSchema, 'deployment');
  const isOperator = caller.role === 'operator';
  if (request.action === 'remove' && !isOperator) {
    throw new ClusterError('denied', `${caller.role} ${caller.name} may not remove the service ${request.service}`, {
      seen: `role ${caller.role}`,
      wanted: 'role operator',
      next: `ask an operator, or stop it with \`claudecluster stop ${request.service}\``,
    });
  }
  // Without `canary`, `canaryMs` would be ignored and all hosts would change.
  if (request.options?.canaryMs) request.options.canary = true;
  return { ...request, by: recordedBy(caller, request.by), isOperator };
}

export function createDeploymentHandlers(services: ServiceControl, logger: Logger): UntypedServiceImplementation {
  const redacted = <Request>(handle: (request: Request, caller: Identity) => Promise<unknown>) =>
    unary<Request, DocumentMessage>(logger, async (request, caller) => ({
      json: documentFor(caller, await handle(request, caller)),
    }));
  return {
    ListServices: redacted(() => services.list()),
    GetService: redacted<ServiceRequestMessage>(({ service }) => services.show(checkServiceName(service))),
    CreateService: redacted<CreateServiceRequestMessage>(({ service, by }, caller) =>
      services.create(checkServiceName(service), recordedBy(caller, by)),
    ),
    PlanDeployment: redacted<DocumentMessage>((request, caller) => services.plan(deployRequest(request, caller))),
    StartDeployment: redacted<DocumentMessage>((request, caller) => services.start(deployRequest(request, caller))),
  };
}
