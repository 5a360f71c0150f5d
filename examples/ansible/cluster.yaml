# Creates, changes or removes one cluster.  Run it as root on the scheduler's machine:
#
#   ansible-playbook -i scheduler1, cluster.yaml -e master=zk://zk1:2181/mesos -e backup_url=s3://backups/etcd
#
# Add --check for a dry run, or -e state=absent to remove the cluster.
- name: Manage an etcd cluster on Mesos
  hosts: all
  gather_facts: false
  vars:
    cluster: shop
    state: present
    folder: /etc/etcd-mesos/{{ cluster }}
    init_flags: []
    # A setting that you remove from here returns to its default.
    settings: {cluster-size: 3, volume-size: 4GB, sandbox-disk-limit: 512MB, backup-keep: 7d}
    teams: [orders, billing]
    revoked_teams: []
    unit: etcd-mesos-scheduler-{{ cluster }}.service
    ctl: etcd-mesos-ctl -config={{ folder }}/scheduler.yaml
  environment:
    ETCD_MESOS_CLUSTER_NAME: "{{ cluster }}"
    ETCD_MESOS_DRY_RUN: "{{ ansible_check_mode | lower }}"
    ETCD_MESOS_OUTPUT: json
    ETCD_MESOS_TIMEOUT: 15m
  tasks:
    - name: Look for the scheduler
      ansible.builtin.command: systemctl is-active {{ unit }}
      check_mode: false
      register: scheduler
      changed_when: false
      failed_when: false

    - name: Create or change the cluster
      when: state == "present"
      check_mode: false  # the commands run their own dry runs
      block:
        - name: Create the folder
          ansible.builtin.command: >-
            etcd-mesos-ctl init {{ folder }} -master={{ master }} -backup-url={{ backup_url }} {{ init_flags | join(" ") }}
          register: result
          changed_when: &changed (result.stdout | from_json).changed | default(false)

        - name: End a dry run that has no cluster to ask
          when: ansible_check_mode and scheduler.rc != 0
          ansible.builtin.meta: end_host

        - name: Start the scheduler
          when: scheduler.rc != 0
          ansible.builtin.shell: systemctl enable --now {{ folder }}/{{ unit }} && {{ ctl }} wait healthy

        - name: Give the members the settings
          ansible.builtin.command:
            cmd: "{{ ctl }} config apply /dev/stdin -wait"
            stdin: "{{ settings | to_json }}"
          register: result
          changed_when: *changed

        - name: Create the teams' certificates
          ansible.builtin.command: "{{ ctl }} client-cert {{ item }} -into={{ folder }}/teams"
          loop: "{{ teams | difference(revoked_teams) | sort }}"
          register: result
          changed_when: *changed

        - name: Take access away
          ansible.builtin.command: "{{ ctl }} revoke {{ folder }}/teams/{{ item }}.crt -wait"
          loop: "{{ revoked_teams }}"
          register: result
          changed_when: *changed

    - name: Remove the cluster
      when: state == "absent" and scheduler.rc == 0
      block:
        - name: Uninstall it, after a last backup
          ansible.builtin.command: "{{ ctl }} uninstall {{ cluster }} -wait -yes"
          check_mode: false
          register: result
          changed_when: *changed

        # The folder stays, because it has the key of the backups.
        - name: Free its name, and stop the scheduler
          ansible.builtin.shell: "{{ ctl }} forget {{ cluster }} -yes && systemctl disable --now {{ unit }}"
