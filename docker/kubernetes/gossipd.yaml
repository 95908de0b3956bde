# Example deployment whose pods form a gossipd cluster. See docs/guides/kubernetes.md.

# Headless service for seed discovery. It must also resolve to pods that are not ready, or the first
# pods would wait for each other forever.
apiVersion: v1
kind: Service
metadata:
  name: gossip
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    gossip: member
  ports:
    - {name: gossip-tcp, port: 7946, protocol: TCP}
    - {name: gossip-udp, port: 7946, protocol: UDP}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  replicas: 3
  selector:
    matchLabels:
      app: web
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      labels:
        app: web
        gossip: member
    spec:
      # Covers the drain (at most 6s), the application's shutdown and the graceful leave. The pod
      # exits as soon as these finish.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        # Set this to the UID of your image's user. Kubernetes cannot verify runAsNonRoot for a user
        # name.
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: web
          # Replace with your image, which must contain gossipd (see docs/guides/containers.md).
          image: example.org/web:1
          command: ["gossipd", "run", "--"]
          # For a server with many workers, put "nice", "-n", "19" first, so that they cannot starve
          # the agent.
          args: ["/app/server", "--port", "8080"]
          ports:
            - {name: http, containerPort: 8080}
            - {name: gossip-tcp, containerPort: 7946, protocol: TCP}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
          env:
            - name: GOSSIPD_NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # Required only for pods with multiple networks, and harmless otherwise.
            - name: GOSSIPD_ADVERTISE
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: GOSSIPD_RETRY_JOIN
              value: gossip
            - name: GOSSIPD_TAGS
              value: role=web,port=8080
            - name: GOSSIPD_CHECK_HTTP
              value: 8080/
            - name: GOSSIPD_CHECK_FAIL_OPEN
              value: "true"
            - name: GOSSIPD_ENCRYPT_KEY
              valueFrom:
                secretKeyRef:
                  name: gossip
                  key: encrypt-key
          # Kubernetes uses the same readiness status as gossipd's load balancers. No livenessProbe
          # is needed: the container exits with the agent, and a restart does not fix an isolated
          # agent.
          readinessProbe:
            exec:
              command: ["gossipd", "health", "-ready"]
            periodSeconds: 5
            timeoutSeconds: 5
          # Half of each request is for the agent. Adjust the other half to your application.
          resources:
            requests: {cpu: 100m, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: ["ALL"]
---
# For in-cluster clients. A load balancer that is a gossipd member does not need this service.
apiVersion: v1
kind: Service
metadata:
  name: web
spec:
  selector:
    app: web
  ports:
    - {name: http, port: 80, targetPort: http}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: web
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app: web
---
# Allow gossip traffic (TCP and UDP) only between members.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: gossip
spec:
  podSelector:
    matchLabels:
      gossip: member
  policyTypes: ["Ingress"]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              gossip: member
      ports:
        - {port: 7946, protocol: TCP}
        - {port: 7946, protocol: UDP}
    # A policy denies all ingress to the selected pods that it does not list, so allow HTTP too.
    - ports:
        - {port: http, protocol: TCP}
