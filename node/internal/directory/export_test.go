package directory

// ImportFileFor is ImportFile with another timeout.
var ImportFileFor = Admin.importFile
