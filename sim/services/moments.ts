/** The moments of a story at which faults can be aimed. */
import type { MovePhase } from '../../src/deploy/snapshots/move/api.ts';
import type { InstanceCommand } from '../../src/services/messages.ts';

/** The leader sends a command, a process on trial starts or passes its first check, or other work begins. */
export type Moment =
  | InstanceCommand
  | 'request'
  | 'approval'
  | 'start'
  | 'healthy'
  | 'starts beside'
  | 'healthy beside'
  | 'gets requests'
  | 'shared trial'
  | 'watched'
  | 'watch rolls back'
  | 'page broken'
  | 'job runs'
  | 'draining'
  | 'upload'
  | 'import'
  | 'singleton starts'
  | 'singleton stops'
  | 'run runs'
  | 'nearly due'
  | `move ${MovePhase}`
  | 'last pass ends'
  | 'at rest';
