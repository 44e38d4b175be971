apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
tlsCertFile: /run/ticketrail/pki/node.crt
tlsPrivateKeyFile: /run/ticketrail/pki/node.key
authentication:
  x509: { clientCAFile: /run/ticketrail/pki/ca.crt }
clusterDomain: cluster.local
clusterDNS: [10.77.0.1]
resolvConf: ""
volumePluginDir: /var/lib/kubelet/volume-plugins
# The machine stays as it is.
protectKernelDefaults: true
failSwapOn: false
oomScoreAdj: 0
maxOpenFiles: 20000
# An image that is collected cannot be pulled again, and a machine's disk may be nearly full for its own reasons.
imageGCHighThresholdPercent: 100
evictionHard: { nodefs.available: 1Gi, imagefs.available: 1Gi }
