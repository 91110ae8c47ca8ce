/** What a client asks the leader about builds, beside the types in ports/builds.ts. */
import { z } from 'zod';
import { nodeIdPattern } from '../../base/address.ts';
import type { BuildRequest } from '../../ports/builds.ts';
import { buildIdSchema, serviceNameSchema } from '../../services/messages.ts';

export interface AdmitRequest extends BuildRequest {
  /** As in `DeployRequest`: the schema drops this field, and the server sets it from the certificate. Default false. */
  isOperator?: boolean;
  isOlderClient?: true;
}

export const finishedBuildSchema = z.object({
  service: serviceNameSchema,
  id: buildIdSchema,
  nodeId: z.string().regex(nodeIdPattern),
});
export type FinishedBuild = z.infer<typeof finishedBuildSchema>;
