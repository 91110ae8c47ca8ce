/** A ClusterError in the reply of another process. */
import { z } from 'zod';
import { ClusterError, errorCodes } from '../errors.ts';

const text = z.string().optional();

export const errorReply = z.looseObject({
  code: z.enum(errorCodes),
  message: z.string(),
  nodeId: text,
  seen: text,
  wanted: text,
  next: text,
});

export function errorOfReply({ code, message, ...detail }: z.infer<typeof errorReply>): ClusterError {
  return new ClusterError(code, message, Object.fromEntries(Object.entries(detail).filter(([, one]) => one)));
}
