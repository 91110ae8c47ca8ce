/** The steps of the tasks of a move. */
import { ClusterError } from '../../errors.ts';

const refuse = (): Promise<never> => Promise.reject(new ClusterError('refused', 'this host cannot move data'));

export const moveTasks = { survey: refuse, send: refuse, receive: refuse, 'set-aside': refuse };
