import { logVerbosity, setLogVerbosity } from '@grpc/grpc-js';

/**
 * Stops grpc-js from logging to stderr, which is reserved for progress. Callers still get the errors. Set
 * GRPC_VERBOSITY to enable the logging for debugging.
 */
export function quietLibrary(): void {
  if (process.env.GRPC_VERBOSITY === undefined) setLogVerbosity(logVerbosity.NONE);
}
