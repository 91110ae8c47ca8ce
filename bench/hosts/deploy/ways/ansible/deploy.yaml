# A rolling deployment: upload to all hosts, then drain, switch, check and soak each. A failed host rolls back.
# It needs only ansible-core, so it calls rsync and HAProxy's socket directly.
# The variables ready and drain are seconds. With a drain of 0 there is no load balancer.
- hosts: shop
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Name the release
      ansible.builtin.set_fact:
        release: /srv/shop/releases/{{ now(true, '%Y%m%d%H%M%S') }}
      run_once: true
    - name: Upload it
      ansible.builtin.command: rsync -a --link-dest=/srv/shop/current/ {{ source }}/ {{ inventory_hostname }}:{{ release }}/
      delegate_to: localhost
    - name: Find the current release
      ansible.builtin.stat: { path: /srv/shop/current }
      register: current

- hosts: shop
  gather_facts: false
  any_errors_fatal: true
  serial: 1
  tasks:
    - block:
        - ansible.builtin.import_tasks: switch.yaml
          vars: { target: "{{ release }}" }
        - name: Check that it stays healthy
          ansible.builtin.uri: { url: "http://127.0.0.1:3000/healthz" }
          loop: [1, 2]
          loop_control: { pause: 2 }
      rescue:
        - ansible.builtin.import_tasks: switch.yaml
          vars: { target: "{{ current.stat.lnk_source }}" }
        - ansible.builtin.fail: { msg: Rolled back to the previous release }

- hosts: shop
  gather_facts: false
  tasks:
    - name: Keep five releases
      ansible.builtin.shell: ls -d /srv/shop/releases/* | head -n -5 | xargs rm -rf
