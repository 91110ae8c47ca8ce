/** The program that restarts the daemon: our supervisor, or systemd. */
export interface ServiceManager {
  readonly kind: 'supervisor' | 'systemd';
  /**
   * Starts a watcher for the deadlines of the trial on disk. The watcher is independent of the release on trial. Called
   * before the switch. Throws ClusterError 'service-manager'.
   */
  armTrial(): Promise<void>;
  /** The trial is over: stop watching. Never throws; a watcher that finds no trial does nothing. */
  disarmTrial(): Promise<void>;
  /**
   * Returns when the request is accepted, which may be before the restart. Throws ClusterError 'service-manager'.
   * @param unlessRuns a release that needs no restart if it has started meanwhile. systemd has no such condition.
   */
  requestRestart(why: string, unlessRuns?: string): Promise<void>;
}
