/** What a client asks the leader about builds, beside the types in ports/builds.ts. */
import { z } from 'zod';
import { nodeIdPattern } from '../../base/address.ts';
import type { BuildRequest, LocalBuildRequest } from '../../ports/builds.ts';
import { buildIdSchema, serviceNameSchema } from '../../services/messages.ts';

interface Caller {
  /** As in `DeployRequest`: the schema drops this field, and the server sets it from the certificate. Default false. */
  isOperator?: boolean;
  isOlderClient?: true;
}

export type AdmitRequest = BuildRequest & Caller;
export type LocalAdmitRequest = LocalBuildRequest & Caller;

export const finishedBuildSchema = z.object({
  service: serviceNameSchema,
  id: buildIdSchema,
  nodeId: z.string().regex(nodeIdPattern),
});
export type FinishedBuild = z.infer<typeof finishedBuildSchema>;
