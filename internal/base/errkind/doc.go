// Package errkind classifies errors. An error declares its [Kind] where it is created, and each protocol has one table
// from kind to status. The package also has the errors of storage and the cluster that several servers report.
package errkind
