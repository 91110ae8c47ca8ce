# A rolling update as an experienced operator writes it: one host at a time, the release that runs kept beside the new one,
# health asked of the service itself, and a rollback.
- hosts: cluster
  serial: 1
  any_errors_fatal: true
  gather_facts: false
  vars:
    dist: /opt/claudecluster/dist
    metrics: http://127.0.0.1:7424/metrics
  tasks:
    - name: Update this host
      block:
        - name: Keep what runs
          ansible.builtin.command: rsync -a --delete {{ dist }}/ {{ dist }}.bak/
        - name: Bring the release
          ansible.builtin.command: rsync -az --delete {{ release }}/ root@{{ inventory_hostname }}:{{ dist }}/
          delegate_to: localhost
        - name: Restart
          ansible.builtin.systemd:
            name: claudecluster
            state: restarted
        - name: Wait for its port
          ansible.builtin.wait_for:
            host: "{{ inventory_hostname }}"
            port: 7420
            timeout: "{{ health_seconds }}"
        - name: Wait until it is healthy on the new release
          ansible.builtin.uri: &health
            url: "{{ metrics }}"
            return_content: true
          register: said
          until: said.content is defined and 'claudecluster_node_healthy 1' in said.content and build in said.content
          retries: "{{ health_seconds }}"
          delay: 1
        - name: See that it stays so
          ansible.builtin.uri: *health
          register: later
          failed_when: later.status != 200 or 'claudecluster_node_healthy 1' not in later.content
          loop: "{{ range(soak_seconds | int) }}"
          loop_control:
            pause: 1
      rescue:
        - name: Bring back what ran
          ansible.builtin.command: rsync -a --delete {{ dist }}.bak/ {{ dist }}/
        - name: Restart on it
          ansible.builtin.systemd:
            name: claudecluster
            state: restarted
        - name: Wait until it is healthy again
          ansible.builtin.uri: *health
          register: said
          until: said.content is defined and 'claudecluster_node_healthy 1' in said.content
          retries: "{{ health_seconds }}"
          delay: 1
        - name: Go no further
          ansible.builtin.fail:
            msg: "{{ inventory_hostname }} rolled back to the previous release"
