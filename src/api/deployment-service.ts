/** The handlers of ClusterService that expose ServiceControl. */
import type { UntypedServiceImplementation } from '@grpc/grpc-js';
import { checkServiceName } from '../base/service-names.ts';
import { type DeployRequest, deployRequestSchema, type ServiceControl } from '../deploy/service-api.ts';
import type { Logger } from '../ports/logger.ts';
import { unary } from './calls.ts';
import { recordedBy } from './cluster-service.ts';
import type { Identity } from './identity.ts';
import type { CreateServiceRequestMessage, DocumentMessage, ServiceRequestMessage } from './proto.ts';
import { documentFor } from './redact.ts';
import { parseRequest } from './request-checks.ts';
import { labelRequestSchema, maxRequestLength, recipientsRequestSchema } from './service-requests.ts';
import { mayUseService, needAction, needService } from './service-rights.ts';

/** The certificate decides the caller's name and rights. Throws ClusterError 'usage' or 'denied'. */
function deployRequest({ json }: DocumentMessage, caller: Identity): DeployRequest {
  const request = parseRequest(json, deployRequestSchema, 'deployment', maxRequestLength);
  needAction(caller, request);
  // Without `canary`, `canaryMs` would be ignored and all hosts would change.
  if (request.options?.canaryMs) request.options.canary = true;
  return { ...request, by: recordedBy(caller, request.by), isOperator: caller.role === 'operator' };
}

export function createDeploymentHandlers(services: ServiceControl, logger: Logger): UntypedServiceImplementation {
  const redacted = <Request>(handle: (request: Request, caller: Identity) => Promise<unknown>) =>
    unary<Request, DocumentMessage>(logger, async (request, caller) => ({
      json: documentFor(caller, await handle(request, caller)),
    }));
  return {
    ListServices: redacted(async (_, caller) =>
      (await services.list()).filter(({ name }) => mayUseService(caller, name)),
    ),
    GetService: redacted<ServiceRequestMessage>(({ service }, caller) =>
      services.show(needService(caller, checkServiceName(service))),
    ),
    CreateService: redacted<CreateServiceRequestMessage>(({ service, by }, caller) =>
      services.create(checkServiceName(service), recordedBy(caller, by)),
    ),
    PlanDeployment: redacted<DocumentMessage>((request, caller) => services.plan(deployRequest(request, caller))),
    StartDeployment: redacted<DocumentMessage>((request, caller) => services.start(deployRequest(request, caller))),
    GetStaging: redacted<ServiceRequestMessage>(({ service }, caller) =>
      services.staging(needService(caller, checkServiceName(service))),
    ),
    ListSecrets: redacted<ServiceRequestMessage>(({ service }) => services.secrets(checkServiceName(service))),
    ListRecipients: redacted<DocumentMessage>(({ json }) => {
      const { service, hosts } = parseRequest(json, recipientsRequestSchema, 'recipients', maxRequestLength);
      return services.recipients(service, hosts);
    }),
    // A node or a label may have the name of a redacted field.
    ListLabels: unary(logger, async () => ({ json: JSON.stringify(await services.labels()) })),
    ChangeLabels: redacted<DocumentMessage>(({ json }) => {
      const { nodeId, changes } = parseRequest(json, labelRequestSchema, 'label');
      return services.label(nodeId, changes);
    }),
  };
}
